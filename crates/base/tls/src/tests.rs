mod file_tests;
mod renewal_tests;
mod rotation_tests;

use std::io;
use std::path::{Path, PathBuf};

use rcgen::{CertificateParams, date_time_ymd};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::{TcpListener, TcpStream};

use super::*;

/// An authority in a directory of its own.
struct Scene {
    dir: TempDir,
    authority: Authority,
}

impl Scene {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let authority = Authority::open(dir.path(), 10).expect("it is empty");
        Self { dir, authority }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn write(&self, name: &str, bytes: &[u8]) -> PathBuf {
        std::fs::write(self.path(name), bytes).expect("it can be written");
        self.path(name)
    }

    /// The files of somebody on this machine with a new certificate.
    fn sign(&self, name: &str, change: impl FnOnce(&mut CertificateParams)) -> Files {
        let (certificate, key) =
            (self.path(&format!("{name}.pem")), self.path(&format!("{name}.key")));
        for old in [&certificate, &key] {
            std::fs::remove_file(old).ok();
        }
        let issued = self.authority.issue_with(name, &["127.0.0.1".to_owned()], 10, change);
        issued.expect("it can be written");
        Files {
            own: Some((certificate, key)),
            authority: Some(self.path("authority.pem")),
            revoked: Some(self.path("revoked.pem")),
        }
    }
}

/// Connects two processes with these files. Returns what each side says.
async fn connect(
    server: Files,
    client: Files,
    clients: Clients,
) -> (io::Result<Stream>, io::Result<Stream>) {
    let (server, client) = (Tls::open(server), Tls::open(client));
    let (server, client) = (server.expect("good files"), client.expect("good files"));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("there is a free port");
    let address = listener.local_addr().expect("it is bound").to_string();
    let accepting = async {
        let mut stream = Stream::from(listener.accept().await?.0);
        assert_eq!(stream.first_byte().await?, Some(FIRST_BYTE));
        server.accept(&mut stream, clients).await?;
        stream.write_all(b"welcome").await?;
        Ok(stream)
    };
    let dialling = async {
        let mut stream = Stream::from(TcpStream::connect(&address).await?);
        client.dial(&mut stream, &address).await?;
        // A server looks at the certificate after the client has finished.
        let mut welcome = [0; 7];
        stream.read_exact(&mut welcome).await?;
        assert_eq!(&welcome, b"welcome");
        Ok(stream)
    };
    tokio::join!(accepting, dialling)
}

/// Makes a certificate valid from the beginning of one year to that of another.
fn valid(params: &mut CertificateParams, from: i32, until: i32) {
    params.not_before = date_time_ymd(from, 1, 1);
    params.not_after = date_time_ymd(until, 1, 1);
}

/// Why each side refuses the other.
async fn refused(server: Files, client: Files) -> (String, String) {
    let (accepted, dialled) = connect(server, client, Clients::Certified).await;
    let text =
        |side: io::Result<Stream>| side.map_or_else(|error| error.to_string(), |_| String::new());
    (text(accepted), text(dialled))
}

#[tokio::test]
async fn large_and_small_writes_arrive_in_both_directions() {
    let authority = Scene::new();
    let client = Files { own: None, ..authority.sign("a", |_| {}) };
    let (server, client) = connect(authority.sign("b", |_| {}), client, Clients::All).await;
    let (mut server, mut client) =
        (server.expect("it is let in"), client.expect("it is the server"));
    assert!(server.is_encrypted());
    let sent: Vec<u8> = (0..3_000_000_u32).map(|number| number as u8).collect();
    let echo = async {
        let mut received = vec![0; sent.len()];
        server.read_exact(&mut received).await?;
        server.write_all(&received).await?;
        server.flush().await?;
        io::Result::Ok(server)
    };
    let ask = async {
        client.write_all(&sent).await?;
        let mut received = vec![0; sent.len()];
        client.read_exact(&mut received).await?;
        assert!(received == sent);
        client.shutdown(std::net::Shutdown::Write);
        io::Result::Ok(client)
    };
    let (server, client) = tokio::join!(echo, ask);
    let (mut server, _client) = (server.expect("it works"), client.expect("it works"));
    assert_eq!(server.read(&mut [0; 8]).await.expect("the end"), 0);
}

#[tokio::test]
async fn who_waits_learns_that_the_rest_was_sent() {
    let scene = Scene::new();
    let files = || scene.sign("a", |_| {});
    let (server, client) = connect(files(), files(), Clients::All).await;
    let (server, mut client) = (server.expect("it is let in"), client.expect("it is the server"));
    let mut sent = 0;
    while let Ok(count) = server.try_write(&[7; 60_000]) {
        sent += count;
    }
    assert!(server.has_unsent(), "the socket is full");
    let mut received = vec![0; sent];
    let (ready, read) =
        tokio::join!(server.ready(Interest::READABLE), client.read_exact(&mut received));
    assert!(ready.expect("it is there").is_writable());
    assert_eq!(read.expect("all of it"), sent);
    assert!(!server.has_unsent());
}

#[tokio::test]
async fn the_end_of_the_input_is_seen_with_the_last_bytes_and_without_a_word_of_tcp() {
    let scene = Scene::new();
    let files = || scene.sign("a", |_| {});
    let (server, client) = connect(files(), files(), Clients::All).await;
    let (server, client) = (server.expect("it is let in"), client.expect("it is the server"));
    client.try_write(b"last").expect("there is room");
    client.end_output();
    let mut input = Vec::new();
    for wanted in [4, 0] {
        server.ready(Interest::READABLE).await.expect("it is there");
        assert_eq!(server.try_read_buf(&mut input).expect("it has come"), wanted);
    }
}

#[tokio::test]
async fn who_cannot_prove_its_name_is_refused_with_the_reason() {
    let (ours, other) = (Scene::new(), Scene::new());
    let good = || ours.sign("good", |_| {});
    let (server, client) = refused(good(), good()).await;
    assert_eq!((server.as_str(), client.as_str()), ("", ""));

    let expired = || ours.sign("expired", |params| valid(params, 2020, 2021));
    let (server, client) = refused(good(), expired()).await;
    assert!(
        server.starts_with("the peer's certificate expired on Jan  1 00:00:00 2021"),
        "{server}"
    );
    assert!(server.contains("local clock: "), "{server}");
    assert_eq!(client, "the peer rejected our certificate: expired or not yet valid");
    let (_, client) = refused(expired(), good()).await;
    assert!(client.starts_with("the peer's certificate expired"), "{client}");

    let early = || ours.sign("early", |params| valid(params, 2090, 2091));
    let (server, _) = refused(good(), early()).await;
    assert!(server.starts_with("the peer's certificate is not valid before Jan  1"), "{server}");

    let foreign = Files { authority: good().authority, ..other.sign("foreign", |_| {}) };
    let (server, client) = refused(good(), foreign).await;
    let advice = server
        .strip_prefix("the peer's certificate is not signed by a trusted CA. ")
        .expect(&server);
    assert!(advice.contains("--tls-ca") && advice.contains("invite the host"), "{advice}");
    assert_eq!(client, format!("the peer rejected our certificate: untrusted CA. {advice}"));

    let misnamed = ours.sign("misnamed", |params| {
        params.subject_alt_names =
            CertificateParams::new(["queue-2".to_owned()]).expect("it is a name").subject_alt_names;
    });
    let (_, client) = refused(misnamed, good()).await;
    assert_eq!(client, "the peer's certificate is not valid for 127.0.0.1, only for queue-2");

    let stolen = ours.sign("stolen", |_| {});
    let again = Authority::open(ours.dir.path(), 10).expect("it is there");
    again.revoke("early").expect("it is there");
    again.revoke("stolen").expect("it is there");
    again.revoke("expired").expect("it is there");
    let (server, client) = refused(good(), stolen).await;
    assert_eq!(server, "the peer's certificate is revoked");
    assert_eq!(client, "the peer rejected our certificate: revoked");

    let (server, client) = refused(good(), Files { own: None, ..good() }).await;
    assert_eq!(server, "the peer sent no client certificate");
    assert_eq!(
        client,
        "the peer requires a client certificate: set --tls-certificate and --tls-key"
    );
}

#[tokio::test]
async fn a_new_certificate_is_used_without_a_restart_and_a_bad_one_is_not() {
    let authority = Scene::new();
    let files = authority.sign("a", |params| valid(params, 2020, 2021));
    let tls = Tls::open(files).expect("it can be read, though others refuse it");
    assert!(tls.seconds_left().is_some_and(|left| left < 0));
    assert!(tls.warnings().concat().contains("expired on Jan  1"));
    assert!(!tls.reload().expect("it is there"), "nothing has changed");
    authority.sign("a", |_| {});
    assert!(tls.reload().expect("it is there"));
    let left = tls.seconds_left().expect("there is one");
    assert!(tls.warnings().is_empty());
    assert!(left > 0);
    authority.write("a.key", b"oops");
    assert!(tls.reload().is_err());
    assert!(tls.seconds_left().is_some_and(|now| now > 0 && now <= left));
}

#[test]
fn a_certificate_that_members_would_refuse_and_a_key_that_all_may_read_are_told() {
    use std::os::unix::fs::PermissionsExt;
    let (ours, other) = (Scene::new(), Scene::new());
    let files = Files {
        authority: Some(other.path("authority.pem")),
        revoked: None,
        ..ours.sign("a", |_| {})
    };
    std::fs::set_permissions(ours.path("a.key"), std::fs::Permissions::from_mode(0o644))
        .expect("it is ours");
    let warnings = Tls::open(files).expect("it can be used for clients").warnings();
    assert!(
        warnings[0].contains("a.pem: the certificate is not signed by a trusted CA"),
        "{warnings:?}"
    );
    assert!(warnings[1].contains("run `chmod 600 /"), "{warnings:?}");
}

fn open(files: &Files) -> String {
    Tls::open(files.clone()).map_or_else(|error| error.to_string(), |_| String::new())
}

#[test]
fn files_are_read_as_people_save_them_and_errors_name_them() {
    let authority = Scene::new();
    let good = authority.sign("good", |_| {});
    let (certificate, key) = good.own.clone().expect("it has one");
    let with = |certificate: &Path, key: &Path| {
        open(&Files { own: Some((certificate.to_owned(), key.to_owned())), ..good.clone() })
    };
    let text = std::fs::read_to_string(&certificate).expect("it was written");
    let in_dir = |name: &str, bytes: &[u8]| authority.write(name, bytes);
    let utf16: Vec<u8> =
        [0xFEFF].into_iter().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect();
    let forms = [
        in_dir("bom", format!("\u{feff}{text}").as_bytes()),
        in_dir("crlf", text.replace('\n', "\r\n").as_bytes()),
        in_dir("notes", format!("Bag Attributes\n  name: Müller\n{text}\nrest").as_bytes()),
        in_dir("utf16", &utf16),
        in_dir("latin1", &[b"name: M\xFCller\n", text.as_bytes()].concat()),
    ];
    for form in forms {
        assert_eq!(with(&form, &key), "", "{}", form.display());
    }
    assert!(with(&in_dir("der", &pem_contents(&text)), &key).contains("expected PEM"));
    let shown = |path: &Path| path.display().to_string();
    let expected = format!("{}: expected a certificate, found PRIVATE KEY", shown(&key));
    assert_eq!(with(&key, &certificate), expected);
    let other = authority.sign("other", |_| {}).own.expect("it has one").1;
    let expected = format!(
        "{}: the private key does not match the first certificate in {}",
        shown(&other),
        shown(&certificate)
    );
    assert_eq!(with(&certificate, &other), expected);
    let locked = in_dir(
        "locked",
        b"-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n",
    );
    assert!(with(&certificate, &locked).contains("remove the passphrase"));
    let empty = in_dir("empty", b"");
    assert!(with(&empty, &key).starts_with(&shown(&empty)));
    let missing = authority.path("missing");
    assert!(with(&missing, &key).starts_with(&format!("{}: No such file", shown(&missing))));
}

/// The bytes in the first section of a PEM file.
fn pem_contents(text: &str) -> Vec<u8> {
    use rustls::pki_types::CertificateDer;
    use rustls::pki_types::pem::PemObject;
    CertificateDer::from_pem_slice(text.as_bytes()).expect("it is PEM").to_vec()
}
