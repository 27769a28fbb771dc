//! Encodes the names of values as entities of the state log.
//!
//! An entity consists of the kind, a slash, the name and an end mark. Entities sort in the same
//! order as names, so the entity index can list values by prefix. NUL is escaped, because entities
//! cannot contain it. A name that is too long is truncated and followed by its hash.

use super::StateKind;

/// Bytes of an escaped name that fit into an entity, beside the kind and a hash.
const NAME_MAX_BYTES: usize = 900;
/// Ends a name or starts an escape sequence. It sorts before every other character of an escaped
/// name.
const MARK: char = '\u{1}';
const ESCAPED_NUL: char = '\u{2}';
const ESCAPED_MARK: char = '\u{3}';
const CUT: char = '\u{4}';
/// Separates the hashes of long names from all other uses of BLAKE3.
const CONTEXT: &str = "Tetralog 1 name of a value";

/// The key of an entity's newest snapshot called `name`. It must match
/// `src/folds/snapshots/saved-states.ts`.
pub(crate) fn snapshot_name(entity: &str, name: &str) -> String {
    format!("{}{name}\0", snapshots_of(entity))
}

/// The beginning of the names of an entity's snapshots.
pub(crate) fn snapshots_of(entity: &str) -> String {
    format!("entity\0{entity}\0")
}

/// Follows [`snapshot_name`] in the name of a snapshot that is made of decrypted payloads.
const ENCRYPTED: &str = "encrypted\0";
/// The end of the entity of such a name, unless it is cut.
const ENCRYPTED_END: &str = "\u{1}\u{2}encrypted\u{1}\u{2}\u{1}";

/// The entity of the encrypted snapshot with a name. `None` for any other name.
pub(crate) fn entity_of_encrypted(name: &str) -> Option<&str> {
    let (entity, rest) = name.strip_prefix("entity\0")?.split_once('\0')?;
    (rest.split_once('\0')?.1 == ENCRYPTED).then_some(entity)
}

/// Whether an entity of the state log may represent an encrypted snapshot.
pub(super) fn may_be_encrypted(entity: &str) -> bool {
    entity.ends_with(ENCRYPTED_END) || is_cut(entity)
}

/// Whether an entity holds a truncated name.
pub(super) fn is_cut(entity: &str) -> bool {
    !entity.ends_with(MARK)
}

/// Whether a name is one that [`snapshot_name`] returns.
pub(super) fn is_newest_snapshot(name: &str) -> bool {
    name.starts_with("entity\0") && name.ends_with('\0')
}

/// The beginning of the names of states over queries, and of their records.
pub(super) const STATES_OF_QUERIES: &str = "filters\0";

/// The entity of the value with a name.
pub(super) fn entity_of(kind: StateKind, name: &str) -> String {
    let (mut entity, is_whole) = start_of(kind, name);
    entity.push(MARK);
    if !is_whole {
        entity.push(CUT);
        let hash = blake3::Hasher::new_derive_key(CONTEXT).update(name.as_bytes()).finalize();
        entity.push_str(hash.to_hex().get(..32).unwrap_or_default());
    }
    entity
}

/// The entity that stands for all values of a kind whose names are unknown. No real name encodes to
/// it.
pub(super) fn others_of(kind: StateKind) -> String {
    format!("{}/{MARK}{CUT}", kind.name())
}

/// The kind of the value that an entity represents.
pub(super) fn kind_of(entity: &str) -> Option<StateKind> {
    StateKind::from_name(entity.split_once('/')?.0)
}

/// The name of the value that an entity represents; only its beginning if it was cut.
pub(super) fn name_of(entity: &str) -> String {
    let mut characters = entity.split_once('/').map_or("", |(_, name)| name).chars();
    let mut name = String::new();
    while let Some(character) = characters.next() {
        match character {
            MARK => match characters.next() {
                Some(ESCAPED_NUL) => name.push('\0'),
                Some(ESCAPED_MARK) => name.push(MARK),
                _ => break,
            },
            other => name.push(other),
        }
    }
    name
}

/// The entity prefix for names that start with `prefix`. A long prefix is truncated, so the caller
/// must check the full names.
pub(super) fn prefix_of(kind: StateKind, prefix: &str) -> String {
    start_of(kind, prefix).0
}

/// Returns the kind with as much of the escaped name as fits, and whether all of it did.
fn start_of(kind: StateKind, name: &str) -> (String, bool) {
    let mut entity = format!("{}/", kind.name());
    let end = entity.len() + NAME_MAX_BYTES;
    for character in name.chars() {
        let escaped = match character {
            '\0' => Some(ESCAPED_NUL),
            MARK => Some(ESCAPED_MARK),
            _ => None,
        };
        if entity.len() + escaped.map_or(character.len_utf8(), |_| 2) > end {
            return (entity, false);
        }
        match escaped {
            Some(escaped) => entity.extend([MARK, escaped]),
            None => entity.push(character),
        }
    }
    (entity, true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::ENTITY_MAX_BYTES;

    #[test]
    fn names_have_entities_of_their_own_in_the_order_of_the_names() {
        let long = "é".repeat(2000);
        let mut names = ["a", "a\0", "a\0\0b", "a\0b", "a\u{1}", "a ", "a*", "ab", "b", "", &long]
            .map(str::to_owned);
        names.sort();
        let entities = names.clone().map(|name| entity_of(StateKind::Meta, &name));
        for (entity, name) in entities.iter().zip(&names) {
            assert!(
                name_of(entity) == *name || *name == long && long.starts_with(&name_of(entity))
            );
        }
        assert!(entities.is_sorted_by(|a, b| a < b), "{entities:?}");
        for entity in entities {
            assert!(entity.len() <= ENTITY_MAX_BYTES);
            assert!(!entity.ends_with('*') && !entity.contains('\0'));
        }
    }

    #[test]
    fn names_that_differ_after_the_cut_have_different_entities() {
        let [a, b] = ["a", "b"].map(|end| "x".repeat(5000) + end);
        let kind = StateKind::Snapshot;
        assert_ne!(entity_of(kind, &a), entity_of(kind, &b));
        assert!(entity_of(kind, &a).starts_with(&prefix_of(kind, &a[..4000])));
    }

    #[test]
    fn an_entity_begins_with_the_prefix_of_its_name() {
        for (name, prefix) in [("a\0b", "a\0"), ("a\u{1}b", "a\u{1}"), ("a", ""), ("a", "a")] {
            let entity = entity_of(StateKind::Waiting, name);
            assert!(entity.starts_with(&prefix_of(StateKind::Waiting, prefix)), "{name:?}");
        }
    }
}
