//! A CA that replaces another, and the end of connections that the old one has authenticated.

use std::time::Duration;

use super::*;

fn first_ca() -> Issuer {
    let key = new_key();
    Issuer::new(Issuer::self_signed(&key).unwrap(), key, Duration::from_secs(600)).unwrap()
}

fn successor(of: &Issuer) -> Issuer {
    let (certificate, key) = of.new_successor().unwrap();
    of.with_ca(certificate, key).unwrap()
}

/// The files of a process with a certificate from `issuer` that trusts only `trusted`.
fn files(scene: &Scene, name: &str, issuer: &Issuer, trusted: &Issuer) -> Files {
    let write =
        |ending: &str, text: &str| scene.write(&format!("{name}.{ending}"), text.as_bytes());
    let key = new_key();
    let certificate = issuer.member_certificate(&["127.0.0.1".to_owned()], &key).unwrap();
    // As while a rotation replaces the key.
    let own = Some((write("pem", &certificate), write("key", &(new_key() + &key))));
    Files { own, authority: Some(write("ca", trusted.certificate())), revoked: None }
}

#[tokio::test]
async fn the_last_four_predecessors_verify_a_successor_but_not_the_other_way_round() {
    let scene = Scene::new();
    let all: Vec<_> =
        std::iter::successors(Some(first_ca()), |it| Some(successor(it))).take(6).collect();
    let newest = &all[5];
    let expected = all[1..5].iter().rev().map(Issuer::certificate);
    assert!(newest.predecessors().eq(expected));
    for (age, former) in all.iter().rev().enumerate() {
        let server = files(&scene, "server", newest, newest);
        let (_, dialled) =
            connect(server.clone(), files(&scene, "a", newest, former), Clients::Certified).await;
        assert_eq!(dialled.is_ok(), age <= 4, "{age}: {dialled:?}");
        let (accepted, _) =
            connect(server, files(&scene, "b", former, newest), Clients::Certified).await;
        assert_eq!(accepted.is_ok(), age == 0, "{age}: {accepted:?}");
    }
}

#[tokio::test]
async fn an_idle_connection_is_ended_and_a_later_one_is_not() {
    let (scene, ca) = (Scene::new(), first_ca());
    let [server, client] =
        ["server", "client"].map(|name| Tls::open(files(&scene, name, &ca, &ca)).unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let open = async || {
        let mut near = Stream::from(TcpStream::connect(&address).await.unwrap());
        let mut far = Stream::from(listener.accept().await.unwrap().0);
        let both = tokio::join!(
            client.dial(&mut near, &address),
            server.accept(&mut far, Clients::Certified)
        );
        both.0.and(both.1).unwrap();
        (near, far)
    };
    let (_near, old) = open().await;
    let mut buffer = Vec::new();
    let (read, ()) = tokio::join!(old.read_buf(&mut buffer), async { server.end_connections() });
    assert_eq!(read.unwrap_err().kind(), io::ErrorKind::ConnectionAborted);
    assert_eq!(old.try_write(b"job").unwrap_err().kind(), io::ErrorKind::ConnectionAborted);
    let (mut near, mut new) = open().await;
    near.write_all(b"x").await.unwrap();
    assert_eq!(new.read_u8().await.unwrap(), b'x');
}
