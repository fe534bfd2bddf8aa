//! Tests of links with TLS: members with certificates, without, and with bad ones.

use std::path::Path;
use std::sync::Arc;

use beanpole_tls::{Authority, Encryption, Files, Tls};

use super::{Accepting, LONG, member};
use crate::{DialError, LocalIdentity, MemberPort, Purpose, dial};

/// A member with a certificate for these hosts.
fn certified(dir: &Path, number: u64, host: &str, is_required: bool) -> LocalIdentity {
    let (name, authority) = (format!("member-{number}"), Authority::open(dir, 10));
    let authority = authority.expect("the directory is writable");
    authority.issue(&name, &[host.to_owned()], 10).expect("it is new");
    let file = |end| dir.join(format!("{name}.{end}"));
    let authority = Some(dir.join("authority.pem"));
    let files = Files { own: Some((file("pem"), file("key"))), authority, revoked: None };
    let tls = Some(Arc::new(Tls::open(files).expect("good files")));
    LocalIdentity { encryption: Encryption { tls, is_required }, ..member(number) }
}

async fn accepting(us: LocalIdentity) -> Accepting {
    let port = MemberPort::bind("127.0.0.1:0").await.expect("the system has a port");
    Accepting::on(port.encrypted(us.encryption.clone()), us)
}

/// Dials member 2. Returns whether both sides say that the link is encrypted.
async fn is_encrypted(us: &LocalIdentity, them: &mut Accepting) -> Result<bool, DialError> {
    let link = dial(us, 2, &them.address(), Purpose::Ops, LONG).await?;
    let (_, their_link) = them.next().await;
    let is_encrypted = link.is_encrypted();
    assert_eq!(is_encrypted, their_link.is_encrypted());
    let ((mut reader, _writer), (_reader, mut writer)) = (link.split(), their_link.split());
    writer.feed(1, 10, &[7; 1 << 20]);
    let (flushed, frame) = tokio::join!(writer.flush(), reader.next());
    flushed.expect("it is read");
    let frame = frame.expect("whole").expect("a frame");
    assert_eq!(frame.body, vec![7; 1 << 20]);
    drop(writer);
    assert!(reader.next().await.expect("a clean end").is_none());
    Ok(is_encrypted)
}

#[tokio::test]
async fn members_encrypt_as_soon_as_both_have_certificates() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (one, two) = (
        certified(dir.path(), 1, "127.0.0.1", false),
        certified(dir.path(), 2, "127.0.0.1", false),
    );
    let mut with = accepting(two).await;
    let mut without = accepting(member(2)).await;
    assert!(is_encrypted(&one, &mut with).await.expect("both have one"));
    assert!(!is_encrypted(&one, &mut without).await.expect("it has none yet"));
    assert!(!is_encrypted(&member(1), &mut with).await.expect("we have none yet"));
}

#[tokio::test]
async fn a_bad_certificate_is_an_error_only_where_tls_is_required() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let one = certified(dir.path(), 1, "127.0.0.1", false);
    let misnamed = certified(dir.path(), 2, "queue-2", false);
    let mut them = accepting(misnamed).await;
    assert!(!is_encrypted(&one, &mut them).await.expect("a name must not split the cluster"));
    let strict = LocalIdentity {
        encryption: Encryption { is_required: true, ..one.encryption.clone() },
        ..one
    };
    let refused = is_encrypted(&strict, &mut them).await.expect_err("another name");
    assert!(matches!(refused, DialError::Tls(_)), "{refused}");
    let mut without = accepting(member(2)).await;
    let refused = is_encrypted(&strict, &mut without).await.expect_err("no certificate");
    assert!(matches!(refused, DialError::InTheClear), "{refused}");
    let strict_port = certified(dir.path(), 3, "127.0.0.1", true);
    let mut them = accepting(LocalIdentity { member: 2, ..strict_port }).await;
    let refused = is_encrypted(&member(1), &mut them).await.expect_err("we have none");
    assert!(matches!(refused, DialError::Closed), "{refused}");
}
