//! Gives the workload's events all four coordinates: 16 facts, 100 scopes and increasing clocks, as in
//! `benchmark/workload.ts`.

use std::sync::LazyLock;

use tetralog_core::{AppendOptions, Expected, NewEvent, Store};
use tetralog_workload::events::{
    CONTENT_TYPE, ENTITIES, Numbers, PAYLOAD_BYTES, entity_name, payload,
};

pub static ENTITY_NAMES: LazyLock<Vec<String>> =
    LazyLock::new(|| (0..ENTITIES).map(entity_name).collect());
pub static FACTS: LazyLock<Vec<String>> =
    LazyLock::new(|| (0..16).map(|fact| format!("fact_{fact}")).collect());
pub static SCOPES: LazyLock<Vec<String>> = LazyLock::new(|| {
    (0..100).map(|scope| format!("org:{}/team:{}", scope / 10, scope % 10)).collect()
});

/// Returns the clock of the event with this number. They are a millisecond apart.
pub fn clock(number: u64) -> [u8; 8] {
    (1_700_000_000_000_000_000 + number * 1_000_000).to_be_bytes()
}

/// An event that owns its bytes. Its entity, fact and scope are indexes into the lists of names.
pub struct Event {
    pub entity: usize,
    pub fact: usize,
    pub scope: usize,
    clock: [u8; 8],
    payload: [u8; PAYLOAD_BYTES],
    expected: Expected,
}

impl Event {
    pub fn borrowed(&self) -> NewEvent<'_> {
        NewEvent {
            entity: &ENTITY_NAMES[self.entity],
            fact: &FACTS[self.fact],
            scope: &SCOPES[self.scope],
            clock: Some(&self.clock),
            content_type: CONTENT_TYPE,
            payload: &self.payload,
            expected: Some(self.expected),
            ..NewEvent::default()
        }
    }
}

/// Makes consecutive events, each with the expected version of its entity.
pub struct Source {
    numbers: Numbers,
    made: u64,
    versions: Vec<Option<u64>>,
}

impl Source {
    pub fn new() -> Self {
        Self { numbers: Numbers(3), made: 0, versions: vec![None; ENTITIES] }
    }

    pub fn event(&mut self, entity: usize) -> Event {
        let (number, version) = (self.made, self.versions[entity]);
        self.made += 1;
        self.versions[entity] = Some(version.map_or(0, |version| version + 1));
        Event {
            entity,
            fact: self.numbers.below(FACTS.len()),
            scope: self.numbers.below(SCOPES.len()),
            clock: clock(number),
            payload: payload(entity, number),
            expected: version.map_or(Expected::None, Expected::Version),
        }
    }
}

/// Appends events at once, and checks the receipt.
pub fn append(store: &Store, events: &[NewEvent<'_>]) {
    let receipt = store.append(events, &AppendOptions::default()).unwrap();
    assert_eq!((receipt.count as usize, receipt.duplicate), (events.len(), false));
}
