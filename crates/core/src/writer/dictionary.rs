//! The dictionary tracks the strings that are defined in the active segment, so that a record can
//! refer to a string instead of repeating it.

use crate::name_map::NameMap;

/// The maximum number of strings. Beyond it, the writer clears the dictionary and defines strings
/// again, which readers accept.
const MAX_STRINGS: usize = 65_536;
/// The maximum total size of those strings.
const MAX_BYTES: usize = 8 << 20;
/// Number of the empty string, which needs no definition.
pub(super) const EMPTY: u32 = 0;

/// Offsets of the definitions of facts, scopes, content types and tags. Entities are in
/// [`super::heads::Heads`].
#[derive(Debug)]
pub(super) struct Dictionary {
    strings: NameMap<DefinedString>,
    epoch: u64,
}

/// The offset of a string's definition, and its cached numbers in the tail.
#[derive(Debug)]
struct DefinedString {
    offset: u32,
    /// Base position of the tail for which `fact` and `scope` are valid.
    tail: u64,
    fact: Option<u32>,
    scope: Option<u32>,
}

impl DefinedString {
    /// Discards the cached numbers if they belong to a different tail.
    fn move_to(&mut self, tail: u64) {
        if self.tail != tail {
            (self.tail, self.fact, self.scope) = (tail, None, None);
        }
    }
}

impl Default for Dictionary {
    fn default() -> Self {
        let mut dictionary = Self { strings: NameMap::default(), epoch: 0 };
        dictionary.clear();
        dictionary
    }
}

impl Dictionary {
    /// Forgets all strings if there are too many. Call it only between groups.
    pub(super) fn trim(&mut self) {
        if self.strings.len() > MAX_STRINGS || self.strings.bytes() > MAX_BYTES {
            self.clear();
        }
    }

    pub(super) fn clear(&mut self) {
        self.strings.clear();
        self.insert("", 0);
        self.epoch += 1;
    }

    pub(super) fn text(&self, number: u32) -> &str {
        self.strings.name(number)
    }

    /// Number of strings. They are numbered in the order of their definitions.
    pub(super) fn len(&self) -> usize {
        self.strings.len()
    }

    /// Removes all but the first `length` strings.
    pub(super) fn truncate(&mut self, length: usize) {
        self.strings.truncate(length);
    }

    pub(super) fn find(&self, text: &str) -> Option<u32> {
        self.strings.find(text)
    }

    /// Adds a string that is defined at an offset, and returns its number.
    pub(super) fn insert(&mut self, text: &str, offset: u32) -> u32 {
        self.strings.insert(text, DefinedString { offset, tail: 0, fact: None, scope: None })
    }

    /// A counter that starts at 1 and increases whenever the dictionary is cleared.
    pub(super) fn epoch(&self) -> u64 {
        self.epoch
    }

    /// The reference to a string in a record, which is the offset of its definition; 0 for the
    /// empty string.
    pub(super) fn reference(&self, number: u32) -> u32 {
        self.strings.get(number).map_or(0, |defined| defined.offset)
    }

    /// Number of a string among the facts of a tail, if it is known.
    pub(super) fn fact_of(&self, number: u32, tail: u64) -> Option<u32> {
        self.strings.get(number).filter(|defined| defined.tail == tail)?.fact
    }

    /// Number of a string among the scopes of a tail, if it is known.
    pub(super) fn scope_of(&self, number: u32, tail: u64) -> Option<u32> {
        self.strings.get(number).filter(|defined| defined.tail == tail)?.scope
    }

    /// Sets the numbers that a fact and a scope have in a tail.
    pub(super) fn set_tail_numbers(
        &mut self,
        tail: u64,
        fact: (u32, Option<u32>),
        scope: (u32, Option<u32>),
    ) {
        if let Some(defined) = self.strings.get_mut(fact.0) {
            defined.move_to(tail);
            defined.fact = fact.1;
        }
        if let Some(defined) = self.strings.get_mut(scope.0) {
            defined.move_to(tail);
            defined.scope = scope.1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_strings_are_forgotten_by_their_bytes() {
        let mut dictionary = Dictionary::default();
        let long = "x".repeat(1000);
        let epoch = dictionary.epoch();
        for nth in 0..20_000 {
            dictionary.insert(&format!("{long}{nth}"), nth);
            dictionary.trim();
            assert!(dictionary.strings.bytes() <= MAX_BYTES);
        }
        assert!(dictionary.epoch() > epoch);
    }
}
