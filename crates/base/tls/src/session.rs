//! The encrypted side of a connection. No I/O of its own: the socket is handed in.

use std::io::{self, BufRead, Read, Write};

use bytes::BufMut;
use rustls::pki_types::CertificateDer;
use rustls::{Connection, HandshakeKind};

use super::failure::Failure;

/// The most unsent bytes that a connection keeps for its socket. Then a write waits.
pub(super) const UNSENT_BYTES_MAX: usize = 32 << 10;

/// The keys and buffers of one encrypted connection.
#[derive(Debug)]
pub(super) struct Session {
    connection: Connection,
    /// Bytes that have arrived and are decrypted.
    unread: usize,
    /// The other side has said that it writes no more.
    has_ended: bool,
}

impl Session {
    pub(super) fn new(mut connection: Connection) -> Self {
        connection.set_buffer_limit(Some(UNSENT_BYTES_MAX));
        Self { connection, unread: 0, has_ended: false }
    }

    pub(super) fn is_handshaking(&self) -> bool {
        self.connection.is_handshaking()
    }

    /// The certificates of the peer, leaf first.
    pub(super) fn peer_chain(&self) -> &[CertificateDer<'static>] {
        self.connection.peer_certificates().unwrap_or_default()
    }

    pub(super) fn is_resumed(&self) -> bool {
        self.connection.handshake_kind() == Some(HandshakeKind::Resumed)
    }

    /// Whether a read would return at once, with bytes or the end.
    pub(super) fn has_unread(&self) -> bool {
        self.unread > 0 || self.has_ended
    }

    pub(super) fn has_unsent(&self) -> bool {
        self.connection.wants_write()
    }

    /// Reads what has arrived; 0 bytes at the end.
    pub(super) fn read(
        &mut self,
        socket: &mut dyn Read,
        buffer: &mut impl BufMut,
    ) -> io::Result<usize> {
        loop {
            let mut reader = self.connection.reader();
            match reader.fill_buf() {
                Ok(plain) => {
                    let count = plain.len().min(buffer.remaining_mut());
                    buffer.put_slice(&plain[..count]);
                    reader.consume(count);
                    self.unread -= count;
                    return Ok(count);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                // The other side has ended without a word of TLS, as a process does that is killed.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(0),
                Err(error) => return Err(error),
            }
            self.receive(socket)?;
        }
    }

    /// Takes in what the socket has.
    pub(super) fn receive(&mut self, socket: &mut dyn Read) -> io::Result<usize> {
        let count = self.connection.read_tls(socket)?;
        let state = self.connection.process_new_packets().map_err(Failure)?;
        self.unread = state.plaintext_bytes_to_read();
        self.has_ended |= state.peer_has_closed();
        Ok(count)
    }

    /// Encrypts as much as there is room for.
    pub(super) fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.connection.writer().write(bytes)
    }

    /// Sends what the socket takes. Returns false if some is left.
    pub(super) fn send(&mut self, socket: &mut dyn Write) -> io::Result<bool> {
        while self.connection.wants_write() {
            match self.connection.write_tls(socket) {
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
                Err(error) => return Err(error),
            }
        }
        Ok(true)
    }

    /// Says that no more will be written.
    pub(super) fn close(&mut self) {
        self.connection.send_close_notify();
    }
}
