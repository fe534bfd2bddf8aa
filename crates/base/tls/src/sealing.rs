//! Encrypts short texts that are stored where their key is not.

use aws_lc_rs::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};
use beanpole_system::text::{hex, unhex};

const KEY_BYTES: usize = 32;

/// A key for AES-GCM.
#[derive(Clone)]
pub struct SealingKey(pub(crate) [u8; KEY_BYTES]);

impl SealingKey {
    /// Derives it from `secret` with HKDF. Each `purpose` has its own key.
    pub fn derive(salt: &str, secret: &str, purpose: &str) -> Self {
        let extracted = Salt::new(HKDF_SHA256, salt.as_bytes()).extract(secret.as_bytes());
        let (mut key, info) = ([0; KEY_BYTES], [purpose.as_bytes()]);
        let filled = extracted.expand(&info, HKDF_SHA256).and_then(|it| it.fill(&mut key));
        filled.expect("the key is as long as the hash");
        Self(key)
    }

    /// Encrypts `text`, in hexadecimal. It opens only with the same `context`.
    pub fn seal(&self, text: String, context: &str) -> String {
        let mut bytes = text.into_bytes();
        let nonce = self.cipher().seal_in_place_append_tag(Aad::from(context), &mut bytes);
        hex(nonce.expect("the system has random numbers").as_ref()) + &hex(&bytes)
    }

    /// Decrypts what [`Self::seal`] has returned; `None` if the key is wrong or anything was changed.
    pub fn open(&self, sealed: &str, context: &str) -> Option<String> {
        let mut bytes = unhex(sealed)?;
        let (nonce, sealed) = bytes.split_at_mut_checked(NONCE_LEN)?;
        let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
        let opened = self.cipher().open_in_place(nonce, Aad::from(context), sealed).ok()?;
        str::from_utf8(opened).ok().map(str::to_owned)
    }

    fn cipher(&self) -> RandomizedNonceKey {
        RandomizedNonceKey::new(&AES_256_GCM, &self.0).expect("the key has 256 bits")
    }
}
