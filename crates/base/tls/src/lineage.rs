//! The predecessors of a rotated CA. They follow the key in its PEM text, so they go wherever the key goes: to joining
//! members and into backups.
//!
//! Each predecessor has two sections, and the newest is first: the certificate with which it has cross-signed its
//! successor, and its own certificate.

/// The most predecessors that are kept. Verifiers limit the length of a chain, rustls to six intermediates.
pub const PREDECESSORS_MAX: usize = 4;

const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
const END: &str = "-----END CERTIFICATE-----\n";

/// The cross-signed certificates, which lead from a leaf to each predecessor.
pub(super) fn cross_signed(key: &str) -> String {
    certificates(key).step_by(2).collect()
}

/// The certificates of the predecessors themselves, from the text of a CA's key.
pub fn predecessors(key: &str) -> impl Iterator<Item = &str> {
    certificates(key).skip(1).step_by(2)
}

/// The text for `new_key`, whose CA replaces `old_ca` with `old_key`.
pub(super) fn extended(new_key: &str, cross_signed: &str, old_ca: &str, old_key: &str) -> String {
    let older = certificates(old_key).take(2 * (PREDECESSORS_MAX - 1));
    [new_key, cross_signed, old_ca].into_iter().chain(older).collect()
}

/// The certificates in a text that this program has written, each with its last line break.
pub fn certificates(text: &str) -> impl Iterator<Item = &str> {
    let sections = text.split_inclusive(END).filter(|section| section.ends_with(END));
    sections.filter_map(|section| Some(&section[section.find(BEGIN)?..]))
}

/// Whether a certificate's `chain` shows that a rotation has replaced `ca`.
pub fn is_replaced(ca: &str, chain: &str) -> bool {
    let issuer = |text: &str| {
        let (_, pem) = x509_parser::pem::parse_x509_pem(text.as_bytes()).ok()?;
        Some(pem.parse_x509().ok()?.issuer().as_raw().to_vec())
    };
    certificates(chain).skip(1).any(|cross_signed| issuer(cross_signed) == issuer(ca))
}
