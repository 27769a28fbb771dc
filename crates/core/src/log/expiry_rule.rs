//! Describes the retention rule that expired some events, and decides which states need those
//! events. The description is stored in the tombstone, so it survives changes to the rule and the
//! loss of `state/`.

use crate::filter::{Filter, Pattern};

/// Separates the parts of the encoded rule. Only the rule's name may contain it.
const MARK: char = '\0';
const FACTS: &str = "facts";
const HISTORIES: &str = "histories";
/// Begins each fact of the list after [`FACTS`].
const FACT: char = '\u{1}';
/// Begins the name of a snapshot, which may be empty.
const SNAPSHOT: char = '=';
/// Precedes the snapshot in a rule whose losses were not announced.
const UNANNOUNCED: &str = "!";
/// Ends a kind of entity, such as `order:`.
const KIND_END: char = ':';
/// Maximum size of the list of facts, or of kinds. A longer list is left out, which means "any".
const LIST_MAX_BYTES: usize = 1000;

/// The facts whose events a rule expires.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ExpiredFacts {
    /// Only the listed facts. An empty list means that the rule selects by fact, but which facts is
    /// unknown.
    Facts(Vec<String>),
    /// All facts, so the rule removes the start of an entity's history.
    Histories,
}

impl ExpiredFacts {
    /// The facts that `filters` select. Either all of the filters name facts, or none does.
    pub(crate) fn by(filters: &[Filter]) -> Self {
        if filters.iter().any(|filter| filter.fact.is_none()) {
            return Self::Histories;
        }
        let patterns = filters.iter().flat_map(|filter| filter.fact.iter().flatten());
        let names = patterns.map(|fact| fact.is_exact().then(|| fact.prefix().to_owned()));
        let mut facts = names.collect::<Option<Vec<_>>>().unwrap_or_default();
        facts.sort_unstable();
        facts.dedup();
        let is_short = facts.iter().map(|fact| fact.len() + 1).sum::<usize>() <= LIST_MAX_BYTES;
        let is_plain = facts.iter().all(|fact| !fact.contains([MARK, FACT]));
        Self::Facts(if is_short && is_plain { facts } else { Vec::new() })
    }

    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split(FACT);
        match parts.next()? {
            FACTS => Some(Self::Facts(parts.map(str::to_owned).collect())),
            HISTORIES => Some(Self::Histories),
            _ => None,
        }
    }

    fn text(&self) -> String {
        match self {
            Self::Facts(facts) => {
                let listed = facts.iter().flat_map(|fact| [FACT.to_string(), fact.clone()]);
                std::iter::once(FACTS.to_owned()).chain(listed).collect()
            }
            Self::Histories => HISTORIES.to_owned(),
        }
    }
}

/// A retention rule as its tombstones record it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ExpiryRule<'a> {
    pub(crate) name: &'a str,
    /// Each expired entity's name begins with one of these. Empty if that is unknown.
    pub(crate) kinds: Vec<&'a str>,
    /// `None` in tombstones of older releases, which recorded only the name.
    pub(crate) expired_facts: Option<ExpiredFacts>,
    /// The name of the snapshot behind which the rule hides events.
    pub(crate) snapshot: Option<&'a str>,
    /// Whether consumers may have lost these events without a note in the state log.
    pub(crate) is_unannounced: bool,
}

impl<'a> ExpiryRule<'a> {
    pub(crate) fn parse(text: &'a str) -> Self {
        let mut parts = text.rsplitn(3, MARK);
        let (snapshot, selected, name) = (parts.next(), parts.next().unwrap_or(""), parts.next());
        let head = selected.split(FACT).next().unwrap_or("");
        let (kinds, facts) = selected.split_at(head.rfind(KIND_END).map_or(0, |at| at + 1));
        match (name, ExpiredFacts::parse(facts), snapshot) {
            (Some(name), Some(expired_facts), Some(snapshot)) => Self {
                name,
                kinds: kinds.split_inclusive(KIND_END).collect(),
                expired_facts: Some(expired_facts),
                snapshot: snapshot.trim_start_matches(UNANNOUNCED).strip_prefix(SNAPSHOT),
                is_unannounced: snapshot.starts_with(UNANNOUNCED),
            },
            _ => Self { name: text, ..Self::default() },
        }
    }

    /// The kinds of entity that `filters` select, or none if they may select others too.
    pub(crate) fn kinds_of(filters: &'a [Filter]) -> Vec<&'a str> {
        let of_filter = |filter: &'a Filter| -> Option<Vec<&'a str>> {
            filter.entity.as_ref()?.iter().map(kind_of).collect()
        };
        let kinds = filters.iter().map(of_filter).collect::<Option<Vec<_>>>();
        let mut kinds = kinds.unwrap_or_default().concat();
        kinds.sort_unstable();
        kinds.dedup();
        let is_short = kinds.iter().map(|kind| kind.len()).sum::<usize>() <= LIST_MAX_BYTES;
        if is_short { kinds } else { Vec::new() }
    }

    /// Whether the rule may have expired an entity that `filter` selects. This can still be
    /// answered once a compaction has purged the entity's name.
    pub(crate) fn may_overlap(&self, filter: &Filter) -> bool {
        let overlaps = |pattern: &Pattern| {
            let prefix = pattern.prefix();
            self.kinds.iter().any(|kind| prefix.starts_with(kind) || kind.starts_with(prefix))
        };
        self.kinds.is_empty() || filter.entity.as_ref().is_none_or(|all| all.iter().any(overlaps))
    }

    pub(crate) fn text(&self) -> String {
        let Some(expired_facts) = &self.expired_facts else { return self.name.to_owned() };
        let snapshot = self.snapshot.map_or_default(|name| format!("{SNAPSHOT}{name}"));
        let kinds = self.kinds.concat();
        let flag = if self.is_unannounced { UNANNOUNCED } else { "" };
        format!("{}{MARK}{kinds}{}{MARK}{flag}{snapshot}", self.name, expired_facts.text())
    }
}

/// The kind of the entities that a pattern selects. A tombstone keeps it for ever, so it must be a
/// word: a prefix with digits or other signs is more likely to be a person's id.
fn kind_of(pattern: &Pattern) -> Option<&str> {
    let prefix = pattern.prefix();
    let end =
        prefix.find(|sign: char| !sign.is_ascii_alphabetic() && !matches!(sign, '_' | '-'))?;
    prefix.get(..=end).filter(|kind| kind.ends_with(KIND_END))
}

/// The properties of a state that determine which expired events it needs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StateNeeds {
    /// The facts that its fold lists; `None` if it lists none.
    pub facts: Option<Vec<String>>,
    /// Names of rules, recorded by older releases, that are known not to affect this state.
    pub unrelated: Vec<String>,
}

impl StateNeeds {
    /// Whether the state may need events that a rule expired. A state that lists facts needs only
    /// events with those facts. One that lists none needs all.
    pub(crate) fn may_need(&self, expiry_rule: &ExpiryRule<'_>) -> bool {
        match (&expiry_rule.expired_facts, &self.facts) {
            (None, _) => !self.unrelated.iter().any(|name| name == expiry_rule.name),
            (Some(ExpiredFacts::Histories), _) | (Some(_), None) => true,
            (Some(ExpiredFacts::Facts(taken)), Some(own)) => {
                taken.is_empty() || taken.iter().any(|fact| own.contains(fact))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_reads_back_as_written() {
        let facts = |facts: &[&str]| {
            ExpiredFacts::Facts(facts.iter().copied().map(str::to_owned).collect())
        };
        for name in ["old", "a\0b", "a\0facts", ""] {
            for expired_facts in [facts(&[]), facts(&["a:went", "came ="]), ExpiredFacts::Histories]
            {
                for snapshot in [None, Some(""), Some("order:"), Some("="), Some("!")] {
                    let some = vec![":", "facts:", "order:"];
                    for (kinds, is_unannounced) in
                        [(vec![], false), (some.clone(), false), (some, true)]
                    {
                        let expired_facts = Some(expired_facts.clone());
                        let expiry_rule =
                            ExpiryRule { name, kinds, expired_facts, snapshot, is_unannounced };
                        assert_eq!(ExpiryRule::parse(&expiry_rule.text()), expiry_rule);
                    }
                }
            }
            let by_older_version = ExpiryRule { name, ..ExpiryRule::default() };
            assert_eq!(ExpiryRule::parse(&by_older_version.text()), by_older_version);
        }
    }

    #[test]
    fn kinds_are_known_only_if_every_pattern_begins_with_a_word() {
        let of = |prefixes: &[&str]| Filter {
            entity: Some(prefixes.iter().map(|one| Pattern::Prefix((*one).to_owned())).collect()),
            ..Filter::default()
        };
        assert_eq!(ExpiryRule::kinds_of(&[of(&["b:1", "a:"]), of(&["b:"])]), ["a:", "b:"]);
        for other in [of(&["b"]), of(&["ada@b:"]), of(&["é:"]), Filter::default()] {
            assert_eq!(ExpiryRule::kinds_of(&[of(&["a:"]), other]), [] as [&str; 0]);
        }
    }

    #[test]
    fn a_long_list_of_facts_stands_for_any() {
        let about = |count: usize| Filter {
            fact: Some((0..count).map(|nth| format!("fact{nth}").into()).collect()),
            ..Filter::default()
        };
        assert_eq!(
            ExpiredFacts::by(&[about(2), about(1)]),
            ExpiredFacts::Facts(vec!["fact0".into(), "fact1".into()])
        );
        assert_eq!(ExpiredFacts::by(&[about(1000)]), ExpiredFacts::Facts(Vec::new()));
        assert_eq!(ExpiredFacts::by(&[about(1), Filter::default()]), ExpiredFacts::Histories);
    }
}
