//! Derives event ids from an idempotency key, so that a repeated append is stored only once.
//!
//! The ids are UUIDs of version 8. If the first id is already stored, the earlier append wins,
//! whatever events and entities the later one has.

/// Context string of the key derivation (BLAKE3's derive-key mode).
const CONTEXT: &str = "tetralog 2026-12-22 derived event id, version 8";

/// Derives the ids of the events of an append from its idempotency key. Each is the first 16 bytes of
/// BLAKE3 over the key and the event's number (u32, little-endian), with the bits of UUID version 8.
pub fn derive_ids(idempotency_key: &[u8], count: u32) -> impl Iterator<Item = [u8; 16]> + use<> {
    let mut common = blake3::Hasher::new_derive_key(CONTEXT);
    common.update(idempotency_key);
    (0..count).map(move |number| {
        let hash = common.clone().update(&number.to_le_bytes()).finalize();
        let mut id: [u8; 16] = hash.as_bytes().first_chunk().copied().unwrap_or_default();
        id[6] = id[6] & 0x0f | 0x80;
        id[8] = id[8] & 0x3f | 0x80;
        id
    })
}

/// Whether an id may be a derived one: a UUID of version 8. Callers may make such ids by themselves;
/// they only take a second row in the indexes.
pub(crate) fn is_derived(id: &[u8; 16]) -> bool {
    id[6] >> 4 == 8 && id[8] >> 6 == 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_differ_by_key_and_number_and_stay_the_same() {
        let ids: Vec<[u8; 16]> = derive_ids(b"a", 2).chain(derive_ids(b"b", 2)).collect();
        let distinct: std::collections::HashSet<_> = ids.iter().collect();
        assert_eq!(distinct.len(), 4);
        assert!(ids.iter().all(is_derived));
        let first = crate::format_uuid(&ids[0]);
        assert_eq!(first, "ae7ecd38-2b83-8682-9d2d-5d8e9cbb14a0");
    }
}
