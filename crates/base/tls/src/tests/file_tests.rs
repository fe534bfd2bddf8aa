//! CRL files, and the hosts in new certificates.

use super::*;

fn crl(scene: &Scene) -> Vec<u8> {
    std::fs::read(scene.path("revoked.pem")).expect("the CA wrote it")
}

#[tokio::test]
async fn the_newest_crl_of_each_ca_counts_in_any_order() {
    let (scene, other) = (Scene::new(), Scene::new());
    let (good, stolen) = (scene.sign("good", |_| {}), scene.sign("stolen", |_| {}));
    let old = crl(&scene);
    scene.authority.revoke("stolen").expect("it exists");
    let mut crls = [old, crl(&scene), crl(&other)];
    for _ in 0..crls.len() {
        scene.write("revoked.pem", &crls.concat());
        let revoked = "the peer's certificate is revoked";
        assert_eq!(refused(good.clone(), stolen.clone()).await.0, revoked);
        assert_eq!(refused(stolen.clone(), good.clone()).await.1, revoked);
        crls.rotate_left(1);
    }
    let warnings = Tls::open(good).expect("readable files").warnings().concat();
    assert!(warnings.contains("several CRLs") && warnings.contains("not in tls_ca"), "{warnings}");
    assert!(scene.authority.revoke("good").is_err(), "the other CA's CRL would be lost");
}

#[tokio::test]
async fn revoking_keeps_the_entries_of_the_newest_crl() {
    let scene = Scene::new();
    let [good, first, _] = ["good", "first", "second"].map(|name| scene.sign(name, |_| {}));
    let old = crl(&scene);
    scene.authority.revoke("first").expect("it exists");
    scene.write("revoked.pem", &[old, crl(&scene)].concat());
    scene.authority.revoke("second").expect("it exists");
    assert_eq!(refused(good, first).await.0, "the peer's certificate is revoked");
    assert!(scene.authority.revoke("authority").is_err(), "a CRL cannot revoke its own CA");
}

#[test]
fn unchanged_files_are_not_parsed_again() {
    let scene = Scene::new();
    let files = scene.sign("stolen", |_| {});
    let known = files.reread_trust(None).expect("readable files").expect("there is a CA");
    let is_reused = || {
        let trust = files.reread_trust(Some(&known)).expect("readable files");
        trust.is_some_and(|trust| std::sync::Arc::ptr_eq(&trust, &known))
    };
    assert!(is_reused());
    scene.authority.revoke("stolen").expect("it exists");
    assert!(!is_reused());
}

#[test]
fn hosts_are_parsed_as_addresses() {
    for (typed, host) in [
        ("::1", "::1"),
        ("[::1]", "::1"),
        ("[::1]:11390", "::1"),
        ("10.0.0.1:11390", "10.0.0.1"),
        ("queue-1.test.:11390", "queue-1.test"),
        ("*.queue.test", "*.queue.test"),
    ] {
        assert_eq!(certificate_host(typed).as_deref(), Some(host));
    }
    for typed in ["a b", "https://a", "a:b", "10.0.0.256", "10.0.0.0/8", "[a]", "*", "zürich"] {
        assert_eq!(certificate_host(typed), None, "{typed}");
    }
}
