//! AES-256-GCM for encrypted payloads, data keys and saved states. A call of `node:crypto` takes
//! ten times as long as encrypting a short payload.
//!
//! A sealed text is a nonce, the ciphertext and a tag. `work` begins with the key, which the
//! associated data follows up to `end`.

use aes_gcm::{AeadInOut, Aes256Gcm, KeyInit};
use napi::Result;
use napi_derive::napi;

use crate::convert::panicked;
use crate::store::Out;

const KEY_BYTES: usize = 32;
const NONCE_BYTES: usize = 12;
const TAG_BYTES: usize = 16;

/// Encrypts in place. From `from` to `to` stand the nonce, the plaintext and room for the tag.
#[napi(catch_unwind)]
pub fn encrypt(bytes: Out<'_>, from: u32, to: u32, work: &[u8], end: u32) -> Result<()> {
    let mut seal = || {
        let (key, associated) = work.get(..end as usize)?.split_first_chunk::<KEY_BYTES>()?;
        let sealed = bytes.get_mut(from as usize..to as usize)?;
        let (nonce, rest) = sealed.split_first_chunk_mut::<NONCE_BYTES>()?;
        let (text, room) = rest.split_last_chunk_mut::<TAG_BYTES>()?;
        let cipher = Aes256Gcm::new(key.into());
        *room =
            cipher.encrypt_inout_detached((&*nonce).into(), associated, text.into()).ok()?.into();
        Some(())
    };
    seal().ok_or_else(panicked)
}

/// Decrypts the sealed text from `from` to `to` into `work`, after the associated data. Returns
/// whether it is authentic.
#[napi(catch_unwind)]
pub fn decrypt(bytes: &[u8], from: u32, to: u32, work: Out<'_>, end: u32) -> bool {
    let mut open = || {
        let (given, room) = work.split_at_mut_checked(end as usize)?;
        let (key, associated) = given.split_first_chunk::<KEY_BYTES>()?;
        let sealed = bytes.get(from as usize..to as usize)?;
        let (nonce, rest) = sealed.split_first_chunk::<NONCE_BYTES>()?;
        let (ciphertext, tag) = rest.split_last_chunk::<TAG_BYTES>()?;
        let text = room.get_mut(..ciphertext.len())?;
        text.copy_from_slice(ciphertext);
        let cipher = Aes256Gcm::new(key.into());
        cipher.decrypt_inout_detached(nonce.into(), associated, text.into(), tag.into()).ok()
    };
    open().is_some()
}
