//! Starts a server in this process, and stops it again.

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let server = beanpole_server::Server::builder().listen("127.0.0.1:0").start().await?;
    eprintln!("listening on {}", server.client_address());
    Ok(server.stop().await?)
}
