//! Requests for the files of a checkpoint, from which another host makes a backup.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::tubes::JobBody;

/// The most bytes of a file in one reply. In base64, they fit into a message.
pub const FILE_PIECE_BYTES_MAX: usize = 92 << 10;

/// A request for the files of a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(tag = "what", rename_all = "kebab-case")]
pub enum FilesRequest {
    /// Open all files, so that they stay readable when the member deletes them.
    Open {
        /// The cluster, 32 hexadecimal digits.
        cluster: String,
        /// The last entry of the checkpoint.
        index: u64,
    },
    /// Read a piece of a file.
    Read {
        /// From [`FilesReply::Opened`].
        handle: u64,
        /// Which file, from 0.
        file: usize,
        /// The position in it, bytes.
        offset: u64,
    },
    /// Close the files.
    Close {
        /// From [`FilesReply::Opened`].
        handle: u64,
    },
}

/// The answer to a [`FilesRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(tag = "what", rename_all = "kebab-case")]
pub enum FilesReply {
    /// The files are open, until they are closed or have been idle for too long.
    Opened {
        /// Names them in later requests.
        handle: u64,
        /// How many there are.
        files: usize,
    },
    /// A newer checkpoint has replaced this one.
    Gone,
    /// A piece of a file.
    Piece(FilePiece),
}

/// A piece of a file of a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct FilePiece {
    /// The path of the file in the data directory.
    pub path: String,
    /// The length of the whole file, bytes.
    pub bytes: u64,
    /// Its contents from the offset on, at most [`FILE_PIECE_BYTES_MAX`].
    pub data: JobBody,
}

/// What a restored cluster needs besides the queue, to serve the same clients.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct SealedKeys {
    /// The id of the recovery key that decrypts `sealed`.
    pub key_id: String,
    /// The CA, the cluster secret and the generation, encrypted, in hexadecimal.
    pub sealed: String,
    /// The lifetime of certificates, seconds.
    pub certificate_seconds: u64,
    /// The settings on which members must agree, by their keys.
    pub settings: BTreeMap<String, String>,
    /// The fingerprint of the CA, by which a former member recognizes its cluster.
    #[serde(default)]
    pub ca: String,
    /// The member addresses.
    #[serde(default)]
    pub addresses: Vec<String>,
}
