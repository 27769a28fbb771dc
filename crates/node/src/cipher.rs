//! AES-256-GCM for encrypted payloads, data keys and saved states. It is here because one call of `node:crypto`
//! takes ten times as long as encrypting a short payload.
#![expect(unsafe_code, reason = "arguments and results go through Node-API directly")]

use aes_gcm::aead::consts::U12;
use aes_gcm::aes::Aes256Enc;
use aes_gcm::{AeadInOut, AesGcm, KeyInit};
use napi::bindgen_prelude::Object;
use napi::{Env, Result, sys};
use napi_derive::napi;

use crate::convert::panicked;
use crate::direct::{self, bytes_from, number_of};
use crate::store::to_u64;

/// GCM uses only AES encryption, so the round keys for decryption are not computed.
type Cipher = AesGcm<Aes256Enc, U12>;

const KEY_BYTES: usize = 32;
const NONCE_BYTES: usize = 12;
const TAG_BYTES: usize = 16;

/// Returns the functions by name. Both take `bytes`, the range of the encrypted text in it, `work` and `end`.
#[napi(
    catch_unwind,
    ts_return_type = "{ \
        encrypt(bytes: Uint8Array, from: number, to: number, work: Uint8Array, end: number): void; \
        decrypt(bytes: Uint8Array, from: number, to: number, work: Uint8Array, end: number): 0 | 1 \
    }"
)]
/// Returns the two AES-256-GCM functions.
///
/// The range of `bytes` between `from` and `to` holds the encrypted text: a nonce, the ciphertext and a tag.
/// `work` starts with the key, followed by the associated data up to `end`. The two arrays must not overlap.
///
/// - `encrypt()` works in place, on a range that holds the nonce, the plaintext and room for the tag.
/// - `decrypt()` writes the plaintext to `work` from `end` on. It returns 1 if the text is authentic, else 0.
pub fn cipher(env: &Env) -> Result<Object<'_>> {
    direct::functions(env, &[("encrypt", encrypt), ("decrypt", decrypt)])
}

unsafe extern "C" fn encrypt(env: sys::napi_env, info: sys::napi_callback_info) -> sys::napi_value {
    with_arguments(env, info, |encrypted, work, end| {
        encrypt_in_place(encrypted, work, end).map(|()| true).ok_or_else(panicked)
    })
}

unsafe extern "C" fn decrypt(env: sys::napi_env, info: sys::napi_callback_info) -> sys::napi_value {
    with_arguments(env, info, |encrypted, work, end| {
        Ok(decrypt_into(encrypted, work, end).is_some())
    })
}

fn with_arguments(
    env: sys::napi_env,
    info: sys::napi_callback_info,
    body: impl FnOnce(&mut [u8], &mut [u8], usize) -> Result<bool>,
) -> sys::napi_value {
    direct::call(env, info, |[bytes, from, to, work, end]| {
        let offset = |value| number_of(env, value).map(|number| to_u64(number) as usize);
        let (range, end) = (offset(from)?..offset(to)?, offset(end)?);
        // SAFETY: no JavaScript runs until the call has ended, and `work` has memory of its own.
        let (bytes, work) = unsafe { (bytes_from(env, bytes, 0)?, bytes_from(env, work, 0)?) };
        body(bytes.get_mut(range).unwrap_or_default(), work, end).map(f64::from)
    })
}

fn encrypt_in_place(encrypted: &mut [u8], work: &[u8], end: usize) -> Option<()> {
    let (key, associated) = work.get(..end)?.split_first_chunk::<KEY_BYTES>()?;
    let (nonce, rest) = encrypted.split_first_chunk_mut::<NONCE_BYTES>()?;
    let (text, room) = rest.split_last_chunk_mut::<TAG_BYTES>()?;
    let cipher = Cipher::new(key.into());
    *room = cipher.encrypt_inout_detached((&*nonce).into(), associated, text.into()).ok()?.into();
    Some(())
}

fn decrypt_into(encrypted: &[u8], work: &mut [u8], end: usize) -> Option<()> {
    let (header, room) = work.split_at_mut_checked(end)?;
    let (key, associated) = header.split_first_chunk::<KEY_BYTES>()?;
    let (nonce, rest) = encrypted.split_first_chunk::<NONCE_BYTES>()?;
    let (ciphertext, tag) = rest.split_last_chunk::<TAG_BYTES>()?;
    let text = room.get_mut(..ciphertext.len())?;
    text.copy_from_slice(ciphertext);
    let cipher = Cipher::new(key.into());
    cipher.decrypt_inout_detached(nonce.into(), associated, text.into(), tag.into()).ok()
}
