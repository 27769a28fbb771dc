//! Which retention rule has hidden events, and whose states need these events. The log says so with the
//! events, so it holds whatever becomes of the rule and of `state/`.

use crate::filter::Filter;

/// Separates the parts of the text. It may occur in the name of a rule, but in no other part.
const MARK: char = '\0';
const FACTS: &str = "facts";
const HISTORIES: &str = "histories";
/// Begins each fact of the list after [`FACTS`].
const FACT: char = '\u{1}';
/// Begins the name of a snapshot, which may be empty.
const SNAPSHOT: char = '=';
/// Bytes of the longest list of facts. Without a list they may be any.
const LIST_MAX_BYTES: usize = 1000;

/// What a rule removes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Takes {
    /// Events of these facts; of some that are not listed if there are none.
    Facts(Vec<String>),
    /// Events of all facts, and so the beginnings of entities.
    Histories,
}

impl Takes {
    /// What a rule removes by some filters, which all name facts or none does.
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

/// A rule, as the log names it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Hider<'a> {
    pub(crate) name: &'a str,
    /// `None` if an older version has hidden the events.
    pub(crate) takes: Option<Takes>,
    /// The name of the snapshot behind which the rule hides events.
    pub(crate) snapshot: Option<&'a str>,
}

impl<'a> Hider<'a> {
    pub(crate) fn parse(text: &'a str) -> Self {
        let mut parts = text.rsplitn(3, MARK);
        let (snapshot, takes, name) = (parts.next(), parts.next(), parts.next());
        match (name, takes.and_then(Takes::parse), snapshot) {
            (Some(name), Some(takes), Some(snapshot)) => {
                let snapshot = snapshot.strip_prefix(SNAPSHOT);
                Self { name, takes: Some(takes), snapshot }
            }
            _ => Self { name: text, takes: None, snapshot: None },
        }
    }

    pub(crate) fn text(&self) -> String {
        let Some(takes) = &self.takes else { return self.name.to_owned() };
        let snapshot = self.snapshot.map(|name| format!("{SNAPSHOT}{name}")).unwrap_or_default();
        format!("{}{MARK}{}{MARK}{snapshot}", self.name, takes.text())
    }
}

/// A state, as far as that decides which hidden events it needs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StateNeeds {
    /// The name of its snapshots, if it has any.
    pub snapshot: Option<String>,
    /// The facts that it is about; `None` means all.
    pub facts: Option<Vec<String>>,
    /// Rules of older versions that are known to have hidden nothing of this.
    pub unrelated: Vec<String>,
}

impl StateNeeds {
    /// Whether the state may need events that a rule has hidden. If it is about some facts, it needs only
    /// events of these.
    pub(super) fn concern(&self, hider: &Hider<'_>) -> bool {
        match (&hider.takes, &self.facts) {
            (None, _) => !self.unrelated.iter().any(|name| name == hider.name),
            (Some(Takes::Histories), _) => true,
            (Some(Takes::Facts(taken)), Some(own)) => {
                taken.is_empty() || taken.iter().any(|fact| own.contains(fact))
            }
            (Some(Takes::Facts(_)), None) => {
                hider.snapshot.is_some() && hider.snapshot == self.snapshot.as_deref()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_reads_back_as_written() {
        let facts =
            |facts: &[&str]| Takes::Facts(facts.iter().copied().map(str::to_owned).collect());
        for name in ["old", "a\0b", "a\0facts", ""] {
            for takes in [facts(&[]), facts(&["went", "came ="]), Takes::Histories] {
                for snapshot in [None, Some(""), Some("order"), Some("=")] {
                    let hider = Hider { name, takes: Some(takes.clone()), snapshot };
                    assert_eq!(Hider::parse(&hider.text()), hider);
                }
            }
            let by_older_version = Hider { name, takes: None, snapshot: None };
            assert_eq!(Hider::parse(&by_older_version.text()), by_older_version);
        }
    }

    #[test]
    fn a_long_list_of_facts_stands_for_any() {
        let about = |count: usize| Filter {
            fact: Some((0..count).map(|nth| format!("fact{nth}").into()).collect()),
            ..Filter::default()
        };
        assert_eq!(
            Takes::by(&[about(2), about(1)]),
            Takes::Facts(vec!["fact0".into(), "fact1".into()])
        );
        assert_eq!(Takes::by(&[about(1000)]), Takes::Facts(Vec::new()));
        assert_eq!(Takes::by(&[about(1), Filter::default()]), Takes::Histories);
    }
}
