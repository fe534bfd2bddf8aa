//! Guests of the member port cannot take the slots of members.

use std::future::pending;
use std::sync::Arc;

use beanpole_tls::Stream;
use futures_util::future::BoxFuture;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{Accepting, LONG, member};
use crate::handshake::introduce;
use crate::{Guests, HANDSHAKES_MAX, MemberPort, Purpose};

/// Acknowledges each guest, and then lets it wait.
#[derive(Debug)]
struct Waiting;

impl Guests for Waiting {
    fn accepts(&self, first_byte: u8) -> bool {
        first_byte == b'?'
    }

    fn receive(self: Arc<Self>, mut stream: Stream) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            stream.write_all(b"!").await.expect("the guest reads");
            pending().await
        })
    }
}

#[tokio::test]
async fn waiting_guests_push_out_each_other_but_not_a_slow_member() {
    let port = MemberPort::bind_with("127.0.0.1:0", LONG).await.expect("the system has a port");
    let mut accepting = Accepting::on(port.with_guests(Arc::new(Waiting)), member(2));
    let connect = async || TcpStream::connect(accepting.address).await.expect("it listens");
    let mut slow_member = Stream::from(connect().await);
    let mut guests = Vec::new();
    for _ in 0..3 * HANDSHAKES_MAX {
        let mut guest = connect().await;
        guest.write_all(b"?").await.expect("the port reads");
        assert_eq!(guest.read_u8().await.expect("it is received"), b'!');
        guests.push(guest);
    }
    assert!(guests[0].read_u8().await.is_err(), "the oldest guest was closed");
    introduce(&mut slow_member, &member(1), 2, Purpose::Ops, None).await.expect("it has a slot");
    assert_eq!(accepting.next().await.0.member, 1);
}
