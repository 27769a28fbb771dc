//! Idempotency keys of callers with a restricted token. Callers share keys only if their
//! restrictions are equivalent.
//!
//! The ids of a keyed append are derived from its key and the packed restriction. One restriction
//! can be spelled in several ways. Version 0.1.0 stored keys under the token's own spelling, so a
//! key is looked up under that one, and under all usual spellings of the canonical form. It is
//! stored under a usual one, preferably the token's own. The set of usual spellings is part of the
//! format.

use crate::codec::{put_bytes32, put_u32};
use crate::derived_id::derive_ids;
use crate::filter::{Pattern, Restriction};
use crate::layouts::{pattern_kind, restriction_has};

/// Each spelling costs a lookup. A restriction that would have more is spelled in its canonical
/// order only.
const MAX_SPELLINGS: usize = 24;

/// The spellings under which a restriction's keys may be stored. New keys are stored under the
/// first.
#[derive(Debug)]
pub(crate) struct KeySpace(Vec<Vec<u8>>);

impl KeySpace {
    /// `own` is the packed form from which the restriction was read.
    pub(crate) fn new(within: &Restriction, own: &[u8]) -> Self {
        let mut all = usual_spellings(within);
        match all.iter().position(|one| one == own) {
            Some(nth) => all.swap(0, nth),
            None => all.push(own.to_vec()),
        }
        Self(all)
    }

    /// The ids of the events of a new append. `key` is the first id that its caller has derived.
    pub(crate) fn new_ids(&self, key: &[u8; 16]) -> impl Iterator<Item = [u8; 16]> {
        derive_ids(&self.spellings_of(key).next().unwrap_or_default(), u32::MAX)
    }

    /// The idempotency keys from which the stored ids may be derived.
    pub(crate) fn spellings_of(&self, key: &[u8; 16]) -> impl Iterator<Item = Vec<u8>> {
        self.0.iter().map(|spelling| [spelling, &key[..]].concat())
    }

    /// Returns the first id that an append with this key would have under each of the other
    /// spellings.
    pub(crate) fn other_first_ids(&self, key: &[u8; 16]) -> Vec<[u8; 16]> {
        self.spellings_of(key).skip(1).filter_map(|key| derive_ids(&key, 1).next()).collect()
    }
}

/// A pattern as it is packed.
type SpelledPattern = (u8, String);

fn usual_spellings(within: &Restriction) -> Vec<Vec<u8>> {
    let entity = within.entity.as_ref().map(|_| styles(within.streams(), entity_as_string));
    let scope = within.scope.as_ref().map(|patterns| styles(patterns.iter(), scope_as_string));
    let lists = [(restriction_has::ENTITY, entity), (restriction_has::SCOPE, scope)];
    let lists = || lists.iter().filter_map(|(bit, styles)| Some((*bit, styles.as_ref()?)));
    let count = lists().try_fold(1, |count: usize, (_, styles)| {
        let length = styles.first().map_or(0, Vec::len);
        (1..=length).try_fold(count * styles.len(), |count, factor| {
            Some(count * factor).filter(|count| *count <= MAX_SPELLINGS)
        })
    });
    let mut spellings = vec![vec![lists().map(|(bit, _)| bit).sum()]];
    for (_, styles) in lists() {
        let orders = |list| if count.is_some() { permutations(list) } else { vec![list] };
        let packed: Vec<Vec<u8>> =
            styles.iter().flat_map(|list| orders(list.iter().collect())).map(pack).collect();
        spellings = spellings
            .iter()
            .flat_map(|start| packed.iter().map(move |list| [start.as_slice(), list].concat()))
            .collect();
    }
    spellings
}

/// Spells a list of patterns in up to three styles: as strings like `acme/*`, with strings for
/// exact names only, and as objects like `{ prefix: 'acme/' }`.
fn styles<'a>(
    patterns: impl Iterator<Item = &'a Pattern>,
    as_string: fn(&Pattern) -> Option<String>,
) -> Vec<Vec<SpelledPattern>> {
    let patterns: Vec<&Pattern> = patterns.collect();
    let style = |prefers_string: fn(&Pattern) -> bool| {
        let spell = |pattern: &&Pattern| match as_string(pattern) {
            Some(text) if prefers_string(pattern) => (pattern_kind::WRITTEN, text),
            _ => as_object(pattern),
        };
        patterns.iter().map(spell).collect()
    };
    let mut styles = vec![style(|_| true), style(Pattern::is_exact), style(|_| false)];
    styles.dedup();
    styles
}

fn as_object(pattern: &Pattern) -> SpelledPattern {
    match pattern {
        Pattern::Exact(name) => (pattern_kind::EXACT, name.clone()),
        Pattern::Prefix(prefix) => (pattern_kind::PREFIX, prefix.clone()),
        Pattern::Glob(glob) => (pattern_kind::GLOB, glob.source().to_owned()),
        // Tokens have no object form for this pattern.
        Pattern::Below(parent) => (pattern_kind::WRITTEN, format!("{parent}/*")),
    }
}

fn entity_as_string(pattern: &Pattern) -> Option<String> {
    match pattern {
        Pattern::Exact(name) if !name.ends_with('*') => Some(name.clone()),
        Pattern::Prefix(prefix) => Some(format!("{prefix}*")),
        _ => None,
    }
}

fn scope_as_string(pattern: &Pattern) -> Option<String> {
    entity_as_string(pattern).filter(|_| pattern.is_exact() || pattern.prefix().is_empty())
}

fn permutations(list: Vec<&SpelledPattern>) -> Vec<Vec<&SpelledPattern>> {
    if list.len() < 2 {
        return vec![list];
    }
    let starting_with = |nth| {
        let mut rest = list.clone();
        let first = rest.remove(nth);
        permutations(rest).into_iter().map(move |rest| [vec![first], rest].concat())
    };
    (0..list.len()).flat_map(starting_with).collect()
}

fn pack(list: Vec<&SpelledPattern>) -> Vec<u8> {
    let mut out = Vec::new();
    put_u32(&mut out, list.len() as u32);
    for (kind, text) in list {
        out.push(*kind);
        put_bytes32(&mut out, text.as_bytes());
    }
    out
}
