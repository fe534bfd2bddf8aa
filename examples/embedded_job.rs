//! Starts a server in this process, and puts, reserves and deletes a job over its port.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let server = beanpole_server::Server::builder().listen("127.0.0.1:0").start().await?;

    let mut client = TcpStream::connect(server.client_address()).await?;
    // The first job of a new server has the id 1.
    client.write_all(b"put 0 0 60 5\r\nhello\r\nreserve\r\ndelete 1\r\nquit\r\n").await?;
    let mut replies = String::new();
    client.read_to_string(&mut replies).await?;
    replies.lines().for_each(|line| eprintln!("{line}"));

    Ok(server.stop().await?)
}
