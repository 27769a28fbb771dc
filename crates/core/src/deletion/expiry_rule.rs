//! Describes the retention rule that expired some events, and decides which states need those
//! events. The description is stored in the tombstone, so it survives changes to the rule and the
//! loss of `state/`.

use crate::filter::Filter;

/// Separates the parts of the encoded rule. Only the rule's name may contain it.
const MARK: char = '\0';
const FACTS: &str = "facts";
const HISTORIES: &str = "histories";
/// Begins each fact of the list after [`FACTS`].
const FACT: char = '\u{1}';
/// Begins the name of a snapshot, which may be empty.
const SNAPSHOT: char = '=';
/// Maximum size of the list of facts. A longer list is left out, which means "any fact".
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
    pub(super) fn by(filters: &[Filter]) -> Self {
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
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ExpiryRule<'a> {
    pub(crate) name: &'a str,
    /// `None` in tombstones of older releases, which recorded only the name.
    pub(crate) expired_facts: Option<ExpiredFacts>,
    /// The name of the snapshot behind which the rule hides events.
    pub(crate) snapshot: Option<&'a str>,
}

impl<'a> ExpiryRule<'a> {
    pub(crate) fn parse(text: &'a str) -> Self {
        let mut parts = text.rsplitn(3, MARK);
        let (snapshot, expired_facts, name) = (parts.next(), parts.next(), parts.next());
        match (name, expired_facts.and_then(ExpiredFacts::parse), snapshot) {
            (Some(name), Some(expired_facts), Some(snapshot)) => {
                let snapshot = snapshot.strip_prefix(SNAPSHOT);
                Self { name, expired_facts: Some(expired_facts), snapshot }
            }
            _ => Self { name: text, expired_facts: None, snapshot: None },
        }
    }

    pub(crate) fn text(&self) -> String {
        let Some(expired_facts) = &self.expired_facts else { return self.name.to_owned() };
        let snapshot = self.snapshot.map(|name| format!("{SNAPSHOT}{name}")).unwrap_or_default();
        format!("{}{MARK}{}{MARK}{snapshot}", self.name, expired_facts.text())
    }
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
    pub(super) fn may_need(&self, expiry_rule: &ExpiryRule<'_>) -> bool {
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
            for expired_facts in [facts(&[]), facts(&["went", "came ="]), ExpiredFacts::Histories] {
                for snapshot in [None, Some(""), Some("order"), Some("=")] {
                    let expiry_rule =
                        ExpiryRule { name, expired_facts: Some(expired_facts.clone()), snapshot };
                    assert_eq!(ExpiryRule::parse(&expiry_rule.text()), expiry_rule);
                }
            }
            let by_older_version = ExpiryRule { name, expired_facts: None, snapshot: None };
            assert_eq!(ExpiryRule::parse(&by_older_version.text()), by_older_version);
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
