//! Plans random programs, and says which events of the model their reads find.

use std::collections::BTreeMap;

use proptest::prelude::*;
use tetralog_core::{
    ClockRange, Compaction, Expected, Filter, FilterField, JsonMatch, Order, Pattern, ReadSpec,
};

#[derive(Debug, Clone)]
pub(crate) struct Planned {
    pub(crate) entity: usize,
    pub(crate) fact: usize,
    pub(crate) scope: usize,
    pub(crate) clock: Vec<u8>,
    pub(crate) tags: Vec<usize>,
    pub(crate) payload: Content,
    pub(crate) metadata: Content,
}

/// Payload or metadata of an event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Content {
    None,
    /// A number of equal bytes.
    Bytes(usize),
    /// An object with numbers as members.
    Json(BTreeMap<usize, u8>),
}

impl Content {
    pub(crate) fn bytes(&self) -> Vec<u8> {
        match self {
            Self::None => Vec::new(),
            Self::Bytes(size) => vec![*size as u8; *size],
            Self::Json(members) => {
                let one = |(name, value): (&usize, &u8)| format!("\"{}\":{value}", member(*name));
                format!("{{{}}}", members.iter().map(one).collect::<Vec<_>>().join(",")).into()
            }
        }
    }

    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Self::None => "",
            Self::Bytes(_) => "application/octet-stream",
            Self::Json(_) => "application/json",
        }
    }

    /// Whether a redaction of these members finds anything here. No members stand for everything.
    pub(crate) fn has(&self, members: &[usize]) -> bool {
        match self {
            Self::Json(own) if !members.is_empty() => {
                members.iter().any(|name| own.contains_key(name))
            }
            own => members.is_empty() && *own != Self::None,
        }
    }

    pub(crate) fn remove(&mut self, members: &[usize]) {
        match self {
            Self::Json(own) if !members.is_empty() => own.retain(|name, _| !members.contains(name)),
            own if members.is_empty() => *own = Self::None,
            _ => {}
        }
    }
}

#[derive(Debug, Clone)]
pub(crate) enum Op {
    Append {
        events: Vec<Planned>,
        ids: bool,
        expected: Option<Expected>,
        unless: Option<Ask>,
    },
    Retry {
        back: usize,
    },
    Read(Ask, Window),
    Stream(usize, Window),
    /// Deletes what matches, up to a position, or all events of an entity.
    Delete {
        ask: Ask,
        entity: Option<usize>,
        up_to: Option<u64>,
    },
    /// Hides members of what matches; without any, payload and metadata.
    Redact {
        ask: Ask,
        members: Vec<usize>,
    },
    /// Takes one of the last deletions or redactions back.
    Undelete {
        back: usize,
    },
    /// Applies a retention rule, which keeps this number of events for each entity.
    Expire {
        ask: Ask,
        count: u64,
    },
    Compact(Compaction),
    Reopen {
        delete: bool,
    },
    Crash,
    /// Copies what is new to the one backup of a program, and may go on in a copy of that.
    BackUp {
        restore: bool,
    },
    ReadOnly,
    /// Reads through a store that follows the writer since the last such step.
    Follow,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Ask {
    pub(crate) entity: Option<(usize, bool)>,
    pub(crate) fact: Option<Vec<usize>>,
    pub(crate) scope: Option<(usize, bool)>,
    pub(crate) clock: Option<(u8, u8)>,
    pub(crate) any: Option<Vec<usize>>,
    pub(crate) all: Option<Vec<usize>>,
    /// A member of the payload and its value.
    pub(crate) member: Option<(usize, u8)>,
    pub(crate) after: Option<u64>,
}

#[derive(Debug, Clone)]
pub(crate) struct Window {
    pub(crate) backwards: bool,
    pub(crate) by_clock: bool,
    pub(crate) start: Option<(bool, u64)>,
    pub(crate) limit: Option<u64>,
}

impl Known {
    /// Whether a redaction of these members finds anything in payload or metadata.
    pub(crate) fn has(&self, members: &[usize]) -> bool {
        self.payload.has(members) || self.metadata.has(members)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Known {
    pub(crate) position: u64,
    pub(crate) version: u64,
    pub(crate) entity: String,
    pub(crate) fact: String,
    pub(crate) scope: String,
    pub(crate) clock: Vec<u8>,
    pub(crate) tags: Vec<String>,
    pub(crate) id: Option<[u8; 16]>,
    pub(crate) payload: Content,
    pub(crate) metadata: Content,
    /// Whether a compaction has removed a part of payload and metadata.
    pub(crate) is_cut: bool,
}

pub(crate) const SCOPES: [&str; 6] = ["", "a", "a/b", "a/b/c", "a2", "b"];

pub(crate) fn entity(n: usize) -> String {
    format!("e{}", "x".repeat(n % 3) + &n.to_string())
}
pub(crate) fn fact(n: usize) -> String {
    format!("f{n}")
}
pub(crate) fn tag(n: usize) -> String {
    format!("t{n}")
}

pub(crate) fn member(n: usize) -> String {
    format!("m{n}")
}

fn json() -> impl Strategy<Value = Content> {
    proptest::collection::btree_map(0..3_usize, 0..3_u8, 0..3).prop_map(Content::Json)
}

pub(crate) fn planned() -> impl Strategy<Value = Planned> {
    (
        0..12_usize,
        0..4_usize,
        0..SCOPES.len(),
        proptest::collection::vec(0..4_u8, 0..4),
        proptest::collection::vec(0..5_usize, 0..3),
        prop_oneof![
            5 => (0..200_usize).prop_map(Content::Bytes),
            1 => (20_000..60_000_usize).prop_map(Content::Bytes),
            4 => json(),
        ],
        prop_oneof![Just(Content::None), json()],
    )
        .prop_map(|(entity, fact, scope, clock, tags, payload, metadata)| Planned {
            entity,
            fact,
            scope,
            clock,
            tags,
            payload,
            metadata,
        })
}

pub(crate) fn ask() -> impl Strategy<Value = Ask> {
    (
        proptest::option::of((0..12_usize, any::<bool>())),
        proptest::option::of(proptest::collection::vec(0..4_usize, 0..3)),
        proptest::option::of((0..SCOPES.len(), any::<bool>())),
        proptest::option::weighted(0.3, (0..4_u8, 0..4_u8)),
        proptest::option::weighted(0.3, proptest::collection::vec(0..5_usize, 0..3)),
        proptest::option::weighted(0.3, proptest::collection::vec(0..5_usize, 0..3)),
        proptest::option::weighted(0.2, (0..3_usize, 0..3_u8)),
        proptest::option::of(0..60_u64),
    )
        .prop_map(|(entity, fact, scope, clock, any, all, member, after)| Ask {
            entity,
            fact,
            scope,
            clock,
            any,
            all,
            member,
            after,
        })
}

pub(crate) fn window() -> impl Strategy<Value = Window> {
    (
        any::<bool>(),
        proptest::bool::weighted(0.3),
        proptest::option::of((any::<bool>(), 0..60_u64)),
        proptest::option::of(0..20_u64),
    )
        .prop_map(|(backwards, by_clock, start, limit)| Window {
            backwards,
            by_clock,
            start,
            limit,
        })
}

pub(crate) fn expected() -> impl Strategy<Value = Expected> {
    prop_oneof![
        Just(Expected::Any),
        Just(Expected::None),
        Just(Expected::Exists),
        (0..5_u64).prop_map(Expected::Version)
    ]
}

pub(crate) fn op() -> impl Strategy<Value = Op> {
    prop_oneof![
        10 => (
            proptest::collection::vec(planned(), 0..6),
            any::<bool>(),
            proptest::option::weighted(0.3, expected()),
            proptest::option::weighted(0.3, ask()),
        )
            .prop_map(|(events, ids, expected, unless)| Op::Append { events, ids, expected, unless }),
        // So many that a compaction leaves no record of some.
        3 => (planned(), 5..40_usize, 1..4_usize, any::<bool>()).prop_map(many),
        3 => (0..10_usize).prop_map(|back| Op::Retry { back }),
        6 => (ask(), window()).prop_map(|(ask, window)| Op::Read(ask, window)),
        3 => (0..12_usize, window()).prop_map(|(entity, window)| Op::Stream(entity, window)),
        2 => (ask(), proptest::option::of(0..12_usize), proptest::option::of(0..60_u64))
            .prop_map(|(ask, entity, up_to)| Op::Delete { ask, entity, up_to }),
        1 => (ask(), proptest::collection::vec(0..3_usize, 0..3))
            .prop_map(|(ask, members)| Op::Redact { ask, members }),
        2 => (0..4_usize).prop_map(|back| Op::Undelete { back }),
        1 => (ask(), 1..4_u64).prop_map(|(ask, count)| Op::Expire { ask, count }),
        1 => Just(Op::Compact(Compaction::All)),
        1 => Just(Op::Compact(Compaction::Expired)),
        1 => any::<bool>().prop_map(|delete| Op::Reopen { delete }),
        1 => Just(Op::Crash),
        1 => any::<bool>().prop_map(|restore| Op::BackUp { restore }),
        1 => Just(Op::ReadOnly),
        2 => Just(Op::Follow),
    ]
}

/// Appends an event that takes more than half of a small segment.
pub(crate) fn filling() -> Op {
    let (payload, metadata) = (Content::Bytes(600_000), Content::None);
    let (clock, tags) = (vec![1], Vec::new());
    let event = Planned { entity: 0, fact: 0, scope: 0, clock, tags, payload, metadata };
    Op::Append { events: vec![event], ids: false, expected: None, unless: None }
}

/// Appends similar events of a few entities.
fn many((one, count, entities, ids): (Planned, usize, usize, bool)) -> Op {
    let payload = match &one.payload {
        Content::Bytes(_) => Content::Bytes(9),
        other => other.clone(),
    };
    let nth = |nth| Planned { entity: nth % entities, payload: payload.clone(), ..one.clone() };
    let events = (0..count).map(nth).collect();
    Op::Append { events, ids, expected: None, unless: None }
}

impl Ask {
    pub(crate) fn filter(&self) -> Filter {
        let names = |list: &Vec<usize>, name: fn(usize) -> String| {
            list.iter().map(|n| name(*n)).collect::<Vec<String>>()
        };
        Filter {
            entity: self.entity.map(|(n, prefix)| {
                let name = entity(n);
                let short = name[..name.len() - 1].to_owned();
                vec![if prefix { Pattern::Prefix(short) } else { Pattern::Exact(name) }]
            }),
            fact: self
                .fact
                .as_ref()
                .map(|list| names(list, fact).iter().map(Pattern::from).collect()),
            scope: self.scope.map(|(n, below)| {
                let scope = SCOPES[n].to_owned();
                vec![if below { Pattern::Below(scope) } else { Pattern::Exact(scope) }]
            }),
            clock: self.clock.map(|(from, to)| ClockRange {
                from: Some(vec![from]),
                to: Some(vec![to, 1]),
                before: None,
            }),
            tags_any: self.any.as_ref().map(|list| names(list, tag)),
            tags_all: self.all.as_ref().map(|list| names(list, tag)),
            payload: self.member.map(|(name, value)| {
                JsonMatch::parse(&format!("{{\"{}\":{value}}}", member(name)), FilterField::Payload)
                    .unwrap()
            }),
            ..Filter::default()
        }
    }

    pub(crate) fn matches(&self, event: &Known) -> bool {
        let has = |n: &usize| event.tags.contains(&tag(*n));
        self.entity.is_none_or(|(n, prefix)| {
            let name = entity(n);
            if prefix {
                event.entity.starts_with(&name[..name.len() - 1])
            } else {
                event.entity == name
            }
        }) && self.fact.as_ref().is_none_or(|list| list.iter().any(|n| event.fact == fact(*n)))
            && self.scope.is_none_or(|(n, below)| {
                let scope = SCOPES[n];
                event.scope == scope || below && event.scope.starts_with(&format!("{scope}/"))
            })
            && self.clock.is_none_or(|(from, to)| {
                event.clock.as_slice() >= [from].as_slice()
                    && event.clock.as_slice() <= [to, 1].as_slice()
            })
            && self.any.as_ref().is_none_or(|list| list.iter().any(has))
            && self.all.as_ref().is_none_or(|list| !list.is_empty() && list.iter().all(has))
            && self.member.is_none_or(|(name, value)| {
                matches!(&event.payload, Content::Json(own) if own.get(&name) == Some(&value))
            })
    }
}

impl Window {
    pub(crate) fn apply(&self, spec: &mut ReadSpec) {
        spec.backwards = self.backwards;
        spec.order = if self.by_clock { Order::Clock } else { Order::Position };
        spec.limit = self.limit;
        match self.start {
            Some((true, start)) => spec.from = Some(start),
            Some((false, start)) => spec.after = Some(start),
            None => {}
        }
    }
}
