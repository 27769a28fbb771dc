//! Prepares packed appends for forwarding to another node.

use super::{Durability, TOKEN_MASK, set_length};
use crate::codec::{patch, u8_at};
use crate::host::Host;
use crate::layouts::{append, append_flag, durability, packed, retry_header};
use crate::options::StoreOptions;

/// The inputs of a retry header.
#[derive(Debug)]
pub(crate) struct RetryContext<'a> {
    /// A lower bound for the position at which the appends can be stored.
    pub(crate) from: u64,
    pub(crate) options: &'a StoreOptions,
    pub(crate) host: &'a dyn Host,
}

impl RetryContext<'_> {
    fn retry_header(&self) -> [u8; retry_header::BYTES] {
        let mut random = [0; 8];
        self.host.random(&mut random);
        let token = u64::from_le_bytes(random) & TOKEN_MASK;
        let durability = match self.options.durability {
            Durability::Sync => durability::SYNC,
            Durability::Interval => durability::INTERVAL,
            Durability::None => durability::NONE,
        };
        packed(&[
            (retry_header::TOKEN, &(token as f64).to_le_bytes()),
            (retry_header::FROM, &(self.from as f64).to_le_bytes()),
            (
                retry_header::MAX_PAYLOAD_BYTES,
                &(self.options.max_payload_bytes as u32).to_le_bytes(),
            ),
            (retry_header::DURABILITY, &[durability]),
        ])
    }
}

/// Whether the sender of a packed append has sent it before.
pub(crate) fn is_repeated(bytes: &[u8]) -> bool {
    u8_at(bytes, append::FLAGS) & append_flag::REPEATED != 0
}

/// Copies a packed append with another sequence number, and with a retry header if it has none.
pub(crate) fn pack_for_forwarding(
    bytes: &[u8],
    sequence: u32,
    retry_context: &RetryContext<'_>,
) -> Vec<u8> {
    let flags = u8_at(bytes, append::FLAGS);
    let has_retry_header = flags & append_flag::HAS_RETRY_HEADER != 0;
    let mut forwarded = if has_retry_header {
        bytes.to_vec()
    } else {
        [bytes, &retry_context.retry_header()].concat()
    };
    patch(&mut forwarded, append::FLAGS, &[flags | append_flag::HAS_RETRY_HEADER]);
    patch(&mut forwarded, append::SEQUENCE, &sequence.to_le_bytes());
    set_length(&mut forwarded);
    forwarded
}

/// Copies a packed append that has a retry header, and marks it as a retry.
pub(crate) fn as_repeated(bytes: &[u8]) -> Vec<u8> {
    let mut repeated = bytes.to_vec();
    let flags = u8_at(bytes, append::FLAGS) | append_flag::REPEATED;
    patch(&mut repeated, append::FLAGS, &[flags]);
    repeated
}
