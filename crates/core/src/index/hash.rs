//! Hashes of names and of caller-supplied ids. They are keyed by the store's id, so nobody without
//! that key can construct collisions.

use std::hash::Hasher;
use std::ops::Range;

use siphasher::sip::SipHasher13;
use siphasher::sip128::{Hasher128, SipHasher13 as SipHasher13Wide};

use crate::derived_id::is_derived;
use crate::error::Result;

/// The hash of a name.
///
/// The key index treats equal hashes as equal names. With 128 bits under a random key, two of 10^8
/// entities share a hash with a probability below 10^-22, which is less than that of an undetected
/// error of the disk.
pub(crate) fn name_hash(store_id: [u8; 16], name: &[u8]) -> [u64; 2] {
    if let Some(hash) = hash_in_placeholder(name) {
        return hash;
    }
    let mut hasher = SipHasher13Wide::new_with_key(&store_id);
    hasher.write(name);
    let hash = hasher.finish128();
    [hash.h1, hash.h2]
}

/// The start of every placeholder. It sorts after all other characters.
pub(crate) const PLACEHOLDER_START: &str = "\u{10ffff}";
/// Digits of each half of the hash in a placeholder.
const HALF_DIGITS: usize = 16;

/// The placeholder that replaces an entity's name in a segment from which all its events were purged.
/// It has the same [`name_hash`] as the name, and reveals nothing else. It cannot collide with a real
/// name, because names cannot end in `*`.
pub(crate) fn placeholder(store_id: [u8; 16], name: &str) -> String {
    let [high, low] = name_hash(store_id, name.as_bytes());
    format!("{PLACEHOLDER_START}{high:016x}{low:016x}*")
}

/// Whether a name is a placeholder for a purged entity name.
#[inline]
pub(crate) fn is_placeholder(name: &[u8]) -> bool {
    name.last() == Some(&b'*') && hash_in_placeholder(name).is_some()
}

/// Whether two names are of the same entity. One of them may be a placeholder for the other.
#[inline]
pub(crate) fn is_same_entity(store_id: [u8; 16], one: &str, other: &str) -> bool {
    let hash = |name: &str| name_hash(store_id, name.as_bytes());
    let is_known = !is_placeholder(one.as_bytes()) && !is_placeholder(other.as_bytes());
    if is_known { one == other } else { hash(one) == hash(other) }
}

#[inline]
fn hash_in_placeholder(name: &[u8]) -> Option<[u64; 2]> {
    let hash = name.strip_suffix(b"*")?.strip_prefix(PLACEHOLDER_START.as_bytes())?;
    let (high, low) = hash.split_at_checked(HALF_DIGITS)?;
    let number = |digits| u64::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok();
    (low.len() == HALF_DIGITS).then_some([number(high)?, number(low)?])
}

/// The entity under which a derived id is indexed a second time, so that it is found without
/// knowing its entity. No entity has this name.
pub(crate) const ANY_ENTITY: &str = "";

/// The hash of an id within its entity. Two ids may share it, so every match is checked on the
/// record.
pub(crate) fn id_hash(store_id: [u8; 16], entity: &str, id: &[u8; 16]) -> u64 {
    let mut hasher = SipHasher13::new_with_key(&store_id);
    hasher.write(id);
    hasher.write(entity.as_bytes());
    hasher.finish()
}

/// The hashes under which a caller-given id is indexed.
pub(crate) fn id_hashes(
    store_id: [u8; 16],
    entity: &str,
    id: &[u8; 16],
) -> impl Iterator<Item = u64> {
    let apart = is_derived(id).then(|| id_hash(store_id, ANY_ENTITY, id));
    [id_hash(store_id, entity, id)].into_iter().chain(apart)
}

/// What is kept of a caller-supplied id when its event is purged: the id's hashes, packed into 16
/// bytes.
pub(crate) fn id_remains(store_id: [u8; 16], entity: &str, id: &[u8; 16]) -> [u8; 16] {
    let mut purge_stubs = [0; 16];
    let words = purge_stubs.as_chunks_mut::<8>().0.iter_mut();
    words.zip(id_hashes(store_id, entity, id)).for_each(|(to, hash)| *to = hash.to_le_bytes());
    purge_stubs
}

/// Unpacks the hashes that [`id_remains`] packed.
pub(crate) fn hashes_in_purge_stubs(purge_stubs: &[u8; 16]) -> impl Iterator<Item = u64> {
    let words = purge_stubs.as_chunks::<8>().0.iter();
    words.map(|word| u64::from_le_bytes(*word)).filter(|hash| *hash != 0)
}

/// The salt for the CRCs of an index file, derived from the numbers that identify the file.
pub(super) fn salt(store_id: [u8; 16], numbers: &[u64]) -> [u8; 8] {
    let mut hasher = SipHasher13::new_with_key(&store_id);
    for number in numbers {
        hasher.write_u64(*number);
    }
    hasher.finish().to_le_bytes()
}

/// Maps a uniformly distributed hash to one of `count` slots, preserving order.
pub(super) fn scaled(hash: u64, count: usize) -> usize {
    ((u128::from(hash) * count as u128) >> 64) as usize
}

/// Finds the first of `count` ascending words that is at least `wanted`.
///
/// The words are uniformly distributed, so the index can be estimated from the value. The search
/// starts at that estimate, and so touches only nearby words.
pub(super) fn first_from(
    count: usize,
    wanted: u64,
    word: impl Fn(usize) -> Result<u64>,
) -> Result<usize> {
    first_near(count, scaled(wanted, count), wanted, word)
}

/// Like [`first_from`], with a guess below `count`.
pub(super) fn first_near(
    count: usize,
    guess: usize,
    wanted: u64,
    word: impl Fn(usize) -> Result<u64>,
) -> Result<usize> {
    if count == 0 {
        return Ok(0);
    }
    let (mut low, mut high, mut step) = (0, guess, 1);
    if word(guess)? < wanted {
        low = guess + 1;
        while low + step < count && word(low + step)? < wanted {
            low += step + 1;
            step *= 2;
        }
        high = (low + step).min(count);
    } else {
        while high > step && word(high - step)? >= wanted {
            high -= step;
            step *= 2;
        }
        low = high.saturating_sub(step).max(low);
    }
    first_within(low..high, wanted, word)
}

/// Like [`first_from`], using a binary search within a range of indexes.
#[inline]
pub(super) fn first_within(
    Range { start: mut low, end: mut high }: Range<usize>,
    wanted: u64,
    word: impl Fn(usize) -> Result<u64>,
) -> Result<usize> {
    while low < high {
        let middle = low.midpoint(high);
        if word(middle)? < wanted { low = middle + 1 } else { high = middle }
    }
    Ok(low)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_word_that_is_not_below_any_other_is_found() {
        for count in [0, 1, 2, 3, 10, 1000] {
            let even = |n: usize| (n as u64) * (u64::MAX / 1000);
            let skewed = |n: usize| (n as u64).pow(3);
            for words in [&even as &dyn Fn(usize) -> u64, &skewed] {
                let all: Vec<u64> = (0..count).map(words).collect();
                for near in all.iter().copied().chain([0, u64::MAX]) {
                    for wanted in [near.saturating_sub(1), near, near.saturating_add(1)] {
                        let found = first_from(count, wanted, |n| Ok(all[n])).unwrap();
                        assert_eq!(found, all.partition_point(|word| *word < wanted));
                        for guess in [0, count / 3, count.saturating_sub(1)] {
                            let near = first_near(count, guess, wanted, |n| Ok(all[n])).unwrap();
                            assert_eq!(near, found, "whatever the guess was");
                        }
                    }
                }
            }
        }
    }
}
