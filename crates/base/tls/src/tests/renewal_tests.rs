//! Validation of a process's own certificate, at start and on reload.

use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{BasicConstraints, IsCa, Issuer, KeyPair};

use super::*;

type Defect = fn(&mut CertificateParams);

const SERVER_ONLY: Defect = |params| params.extended_key_usages = vec![ServerAuth];
const CLIENT_ONLY: Defect = |params| params.extended_key_usages = vec![ClientAuth];
const NO_HOST: Defect = |params| params.subject_alt_names.clear();
const IS_CA: Defect = |params| params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);

fn member(files: Files) -> Tls {
    let address = Some("127.0.0.1:11390".to_owned());
    Tls::open_as(files, Role::Member { address }).expect("readable files")
}

fn rejection(tls: &Tls) -> String {
    tls.reload().expect_err("the files are bad").to_string()
}

#[tokio::test]
async fn a_member_detects_what_its_peers_reject() {
    let defects: [(Defect, &str); 6] = [
        (SERVER_ONLY, "lacks the extended key usage clientAuth"),
        (CLIENT_ONLY, "lacks the extended key usage serverAuth"),
        (NO_HOST, "is not valid for 127.0.0.1"),
        (IS_CA, "CaUsedAsEndEntity"),
        (|params| valid(params, 2020, 2021), "expired on"),
        (|params| valid(params, 2090, 2091), "is not valid before"),
    ];
    let scene = Scene::new();
    let running = member(scene.sign("a", |_| {}));
    for (defect, cause) in defects {
        let files = scene.sign("a", defect);
        let (server, client) = refused(files.clone(), files.clone()).await;
        assert!(server.contains(cause) || client.contains(cause), "{server}; {client}");
        assert!(rejection(&running).contains(cause), "{cause}");
        assert!(running.is_valid() && running.warnings().is_empty(), "{cause}");
        let started = member(files);
        assert!(!started.is_valid() && started.warnings().concat().contains(cause), "{cause}");
    }
    scene.sign("a", |_| {});
    assert!(running.reload().expect("a good renewal"));
}

#[test]
fn servers_and_clients_need_only_their_own_key_usage() {
    let (scene, other) = (Scene::new(), Scene::new());
    let foreign_ca = Some(other.path("authority.pem"));
    for (role, authority, good, bad) in [
        (Role::Server, None, IS_CA, CLIENT_ONLY),
        (Role::Server, foreign_ca.clone(), SERVER_ONLY, CLIENT_ONLY),
        (Role::Client, foreign_ca, CLIENT_ONLY, SERVER_ONLY),
    ] {
        let files = Files { authority, revoked: None, ..scene.sign("a", good) };
        let tls = Tls::open_as(files, role).expect("readable files");
        scene.sign("a", good);
        assert!(tls.reload().expect("a good renewal") && tls.is_valid());
        scene.sign("a", bad);
        assert!(rejection(&tls).contains("extended key usage"));
    }
}

#[test]
fn an_existing_problem_does_not_block_a_renewal_or_hide_a_new_problem() {
    let scene = Scene::new();
    let tls = member(scene.sign("a", NO_HOST));
    scene.sign("a", NO_HOST);
    assert!(tls.reload().expect("it is no worse"));
    scene.sign("a", SERVER_ONLY);
    assert!(rejection(&tls).contains("clientAuth"));
}

#[test]
fn the_address_in_the_membership_overrides_the_configured_one() {
    let scene = Scene::new();
    let tls = member(scene.sign("a", |_| {}));
    tls.set_member_address("queue-1.test:11390");
    assert!(tls.warnings().concat().contains("is not valid for queue-1.test"));
}

#[test]
fn a_ca_file_that_excludes_the_cluster_is_rejected() {
    let (scene, other) = (Scene::new(), Scene::new());
    let files = scene.sign("a", |_| {});
    let processes = [member(files.clone()), Tls::open(files).expect("readable files")];
    std::fs::copy(other.path("authority.pem"), scene.path("authority.pem")).expect("writable");
    for tls in processes {
        assert!(rejection(&tls).contains("not signed by a trusted CA"));
        assert_eq!(tls.warnings(), [""; 0]);
    }
}

#[test]
fn a_bad_renewal_does_not_delay_a_revocation() {
    let scene = Scene::new();
    let tls = member(scene.sign("a", |_| {}));
    scene.authority.revoke("a").expect("it exists");
    scene.sign("a", SERVER_ONLY);
    assert!(rejection(&tls).contains("clientAuth"));
    assert!(!tls.is_valid() && tls.warnings().concat().contains("is revoked"));
}

#[test]
fn an_intermediate_certificate_is_required_and_limits_the_remaining_time() {
    let scene = Scene::new();
    let files = Files { revoked: None, ..scene.sign("a", |_| {}) };
    let new = |name: &str, until, change: Defect| {
        let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).expect("an address");
        params.distinguished_name.push(rcgen::DnType::CommonName, name);
        valid(&mut params, 2020, until);
        change(&mut params);
        (params, KeyPair::generate().expect("a key"))
    };
    let sign = |(params, key): &(CertificateParams, KeyPair), by: &(CertificateParams, KeyPair)| {
        params.signed_by(key, &Issuer::from_params(&by.0, &by.1)).expect("valid").pem()
    };
    let (root, middle) = (new("root", 3000, IS_CA), new("middle", 2100, IS_CA));
    let leaf = new("leaf", 3000, |_| {});
    scene.write("authority.pem", sign(&root, &root).as_bytes());
    scene.write("a.key", leaf.1.serialize_pem().as_bytes());
    scene.write("a.pem", (sign(&leaf, &middle) + &sign(&middle, &root)).as_bytes());
    let tls = member(files);
    assert!(tls.is_valid());
    assert!(tls.seconds_left().expect("a certificate") < 100 * 365 * 86_400);
    scene.write("a.pem", sign(&leaf, &middle).as_bytes());
    assert!(rejection(&tls).contains("missing intermediate"));
}
