//! A connection, in the clear or encrypted, over TCP or a Unix socket. Its calls do what can be done at once;
//! [`Stream::ready`] waits.

use std::io;
use std::net::Shutdown;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{BufMut, BytesMut};
use parking_lot::Mutex;
use rustls::Connection;
use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf, Ready};
use tokio::net::TcpStream;

use super::generation;
use super::holder::Holder;
use super::session::{Session, UNSENT_BYTES_MAX};
use super::tenure::Tenure;
use beanpole_system::net::{self, Socket};

/// What an idle connection with TLS takes in addition, bytes.
const SESSION_BYTES: usize = 12 << 10;

/// A connection.
#[derive(Debug)]
pub struct Stream {
    socket: Socket,
    /// `None`: in the clear.
    session: Option<Box<Mutex<Session>>>,
    /// Reads and writes fail once it has ended. `None` before TLS.
    pub(super) tenure: Option<Tenure>,
}

impl From<TcpStream> for Stream {
    fn from(socket: TcpStream) -> Self {
        Self { socket: Socket::Tcp(socket), session: None, tenure: None }
    }
}

impl From<Socket> for Stream {
    fn from(socket: Socket) -> Self {
        Self { socket, session: None, tenure: None }
    }
}

impl Stream {
    /// The memory that encryption takes, bytes.
    pub fn memory_bytes(&self) -> usize {
        match &self.session {
            None => 0,
            Some(session) if session.lock().has_unsent() => SESSION_BYTES + UNSENT_BYTES_MAX,
            Some(_) => SESSION_BYTES,
        }
    }

    /// Whether it is encrypted.
    pub fn is_encrypted(&self) -> bool {
        self.session.is_some()
    }

    /// Whether the peer has authenticated with a trusted certificate.
    pub fn has_peer_certificate(&self) -> bool {
        self.session.as_ref().is_some_and(|session| !session.lock().peer_chain().is_empty())
    }

    /// The token that the peer's certificate was issued for, if any.
    pub fn holder(&self) -> Option<Holder> {
        Holder::of(self.session.as_ref()?.lock().peer_chain().first()?)
    }

    /// When the peer's certificate expires, as a Unix time in seconds.
    pub fn peer_expiry(&self) -> Option<u64> {
        let session = self.session.as_ref()?.lock();
        let (_, certificate) =
            x509_parser::parse_x509_certificate(session.peer_chain().first()?).ok()?;
        certificate.validity().not_after.timestamp().try_into().ok()
    }

    /// The peer's certificates if they come from a session ticket, and so were not verified in this handshake.
    pub(super) fn resumed_chain(&self) -> Vec<CertificateDer<'static>> {
        let session = self.session.as_ref().map(|session| session.lock());
        session.filter(|it| it.is_resumed()).map(|it| it.peer_chain().to_vec()).unwrap_or_default()
    }

    /// The generation in the peer's certificate; 0 without one.
    pub fn peer_generation(&self) -> u64 {
        let Some(session) = &self.session else { return 0 };
        session.lock().peer_chain().first().map_or(0, |leaf| generation::of_certificate(leaf))
    }

    /// Whether it is a Unix socket.
    pub fn is_local_socket(&self) -> bool {
        matches!(self.socket, Socket::Unix(_))
    }

    /// Whether nobody else can read it: it is encrypted, or does not leave this machine.
    pub fn is_private(&self) -> bool {
        self.is_encrypted() || self.is_from_here()
    }

    /// Whether the other side is on this machine.
    pub fn is_from_here(&self) -> bool {
        self.socket.is_from_here()
    }

    /// The socket, for its options. Reading or writing it would bypass TLS.
    pub fn socket(&self) -> &Socket {
        &self.socket
    }

    /// The address of the other side, for the log.
    pub fn peer(&self) -> String {
        let address = self.socket.peer_address();
        address.map_or_else(|| "unknown".to_owned(), |address| address.to_string())
    }

    /// The first byte that has arrived, which stays there; `None` at the end.
    ///
    /// # Errors
    ///
    /// The error of the socket.
    pub async fn first_byte(&self) -> io::Result<Option<u8>> {
        self.socket.first_byte().await
    }

    /// See [`Socket::has_input_ended`].
    pub fn has_input_ended(&self) -> bool {
        self.socket.has_input_ended()
    }

    /// Goes on with TLS, once both sides have agreed on it.
    pub(super) async fn encrypt(&mut self, connection: Connection) -> io::Result<()> {
        let mut session = Session::new(connection);
        loop {
            let is_sent = session.send(&mut &self.socket)?;
            if is_sent && !session.is_handshaking() {
                break;
            }
            let interest = match session.is_handshaking() {
                true if is_sent => Interest::READABLE,
                true => Interest::READABLE | Interest::WRITABLE,
                false => Interest::WRITABLE,
            };
            self.socket.ready(interest).await?;
            if !session.is_handshaking() {
                continue;
            }
            match session.receive(&mut &self.socket) {
                Ok(0) => {
                    let why = "the peer closed the connection during the TLS handshake";
                    return Err(io::Error::new(io::ErrorKind::UnexpectedEof, why));
                }
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => {
                    // Tells the other side why.
                    let _ = session.send(&mut &self.socket);
                    return Err(error);
                }
            }
        }
        self.session = Some(Box::new(Mutex::new(session)));
        Ok(())
    }

    /// Reads without waiting. `Ok(0)` is the end of the input.
    ///
    /// # Errors
    ///
    /// `WouldBlock`, the error of the socket, or a [`Failure`](crate::Failure).
    pub fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        match &self.session {
            None => self.socket.try_read(buffer),
            Some(_) => self.try_read_buf(&mut &mut *buffer),
        }
    }

    /// Like [`Self::try_read`], to the end of `buffer`.
    ///
    /// # Errors
    ///
    /// As [`Self::try_read`].
    pub fn try_read_buf(&self, buffer: &mut impl BufMut) -> io::Result<usize> {
        let Some(session) = &self.session else { return self.socket.try_read_buf(buffer) };
        self.check_tenure()?;
        let mut session = session.lock();
        let read = session.read(&mut &self.socket, buffer);
        // TLS may have an answer of its own. If that fails, so does the next write.
        let _ = session.send(&mut &self.socket);
        read
    }

    /// Like [`Self::try_read`], and appends at most `bytes_max` to `buffer`, which grows only by what was read.
    ///
    /// # Errors
    ///
    /// As [`Self::try_read`].
    pub fn try_append(&self, buffer: &mut BytesMut, bytes_max: usize) -> io::Result<usize> {
        net::append_read(buffer, bytes_max, |scratch| self.try_read(scratch))
    }

    /// Reads to the end of `buffer`. `Ok(0)` is the end of the input. Cancel-safe.
    ///
    /// # Errors
    ///
    /// The error of the socket, or a [`Failure`](crate::Failure).
    pub async fn read_buf(&self, buffer: &mut impl BufMut) -> io::Result<usize> {
        loop {
            match self.try_read_buf(buffer) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                read => return read,
            }
            self.ready(Interest::READABLE).await?;
        }
    }

    /// Writes what the socket takes, without waiting. [`Self::has_unsent`] tells whether it took all of that.
    ///
    /// # Errors
    ///
    /// `WouldBlock`, or the error of the socket.
    pub fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        let Some(session) = &self.session else { return self.socket.try_write(bytes) };
        self.check_tenure()?;
        let mut session = session.lock();
        if !session.send(&mut &self.socket)? {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let count = session.write(bytes)?;
        session.send(&mut &self.socket)?;
        Ok(count)
    }

    /// Whether the socket has not taken all that was written. Waiting for anything sends it.
    pub fn has_unsent(&self) -> bool {
        self.session.as_ref().is_some_and(|session| session.lock().has_unsent())
    }

    /// Completes when it is ready for `interest`, and when it has sent what was left: a caller may wait for that
    /// before it closes. Cancel-safe.
    ///
    /// # Errors
    ///
    /// The error of the socket, if `interest` includes errors: the other side is gone.
    pub async fn ready(&self, interest: Interest) -> io::Result<Ready> {
        // tokio does not count readiness against a task's budget, so a peer that keeps sending would keep the thread.
        tokio::task::coop::consume_budget().await;
        let Some(session) = &self.session else { return self.socket.ready(interest).await };
        let mut had_unsent = false;
        loop {
            let is_sent = {
                let mut session = session.lock();
                if session.has_unread() && interest.is_readable() {
                    return Ok(Ready::READABLE);
                }
                had_unsent |= session.has_unsent();
                session.send(&mut &self.socket)?
            };
            match is_sent {
                true if had_unsent => return Ok(Ready::WRITABLE),
                true => return self.socket_ready(interest).await,
                false => {}
            }
            let ready = self.socket_ready(interest | Interest::WRITABLE).await?;
            if !ready.is_writable() {
                return Ok(ready);
            }
        }
    }

    /// Fails as soon as the tenure ends, so that idle connections are closed too.
    async fn socket_ready(&self, interest: Interest) -> io::Result<Ready> {
        let Some(tenure) = &self.tenure else { return self.socket.ready(interest).await };
        tenure.check()?;
        tokio::select! {
            biased;
            ready = self.socket.ready(interest) => ready,
            error = tenure.ended() => Err(error),
        }
    }

    fn check_tenure(&self) -> io::Result<()> {
        self.tenure.as_ref().map_or(Ok(()), Tenure::check)
    }

    /// Says by TLS that no more will be written.
    pub(super) fn end_output(&self) {
        if let Some(session) = &self.session {
            let mut session = session.lock();
            session.close();
            let _ = session.send(&mut &self.socket);
        }
    }

    /// Ends the output, the input or both. The other side notices the first at once.
    pub fn shutdown(&self, how: Shutdown) {
        if how != Shutdown::Read {
            self.end_output();
        }
        self.socket.shutdown(how);
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.end_output();
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let stream = self.get_mut();
        loop {
            match stream.try_read(buffer.initialize_unfilled()) {
                Ok(count) => {
                    buffer.advance(count);
                    return Poll::Ready(Ok(()));
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Poll::Ready(Err(error)),
            }
            // What is not sent yet may be the question to the answer that is awaited.
            let _ = Pin::new(&mut *stream).poll_flush(context)?;
            ready!(stream.socket.poll_ready(context, true))?;
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        loop {
            match self.try_write(bytes) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                written => return Poll::Ready(written),
            }
            ready!(self.socket.poll_ready(context, false))?;
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Some(session) = &self.session else { return Poll::Ready(Ok(())) };
        while !session.lock().send(&mut &self.socket)? {
            ready!(self.socket.poll_ready(context, false))?;
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.as_mut().poll_flush(context))?;
        self.shutdown(Shutdown::Write);
        Poll::Ready(Ok(()))
    }
}
