//! Plans the appends to a store, and remembers every submitted one, whether or not it was stored.

use std::ops::Range;

use tetralog_core::{AppendOptions, Durability, Expected, MetadataKind, NewEvent};

use crate::rng::Rng;

/// The kind of appends that a workload makes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Style {
    /// One to three events with unique names and nothing else. All such frames have the same size.
    Unique,
    /// A few events of recurring entities, with all coordinates and ids.
    Mixed,
    /// One event with a payload of up to a third of a segment.
    Large,
    /// Enough events that closing the store writes a run.
    Bulk,
    /// Enough events that a few appends fill a run.
    Tiny,
}

/// An event as it was submitted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubmittedEvent {
    /// The entity.
    pub entity: String,
    /// The fact.
    pub fact: String,
    /// The scope.
    pub scope: String,
    /// The tags in bytewise order.
    pub tags: Vec<String>,
    /// Number of the append, number of the event within it, and number of its events.
    pub metadata: [u8; 16],
    /// The id, if the event has a chosen one.
    pub id: Option<[u8; 16]>,
    /// The payload.
    pub payload: Vec<u8>,
}

impl SubmittedEvent {
    fn event(&self) -> NewEvent<'_> {
        NewEvent {
            entity: &self.entity,
            fact: &self.fact,
            scope: &self.scope,
            tags: self.tags.iter().map(String::as_str).collect(),
            metadata_kind: MetadataKind::Bytes,
            metadata: &self.metadata,
            id: self.id,
            content_type: if self.payload.is_empty() { "" } else { "application/octet-stream" },
            payload: &self.payload,
            ..NewEvent::default()
        }
    }
}

/// An append as it was submitted.
#[derive(Debug, Clone)]
pub struct Append {
    /// Its events.
    pub events: Vec<SubmittedEvent>,
    /// The expected version, if the append has a condition.
    pub(crate) expected: Option<Expected>,
    pub(crate) durability: Option<Durability>,
}

impl Append {
    /// Creates the append with this number. All its events contain the number, so that they can be
    /// distinguished from others.
    fn of(seed: u64, number: u64, style: Style) -> Self {
        let mut rng = Rng::branch(seed, number << 3 | style as u64);
        let count = match style {
            Style::Unique => 1 + rng.below(3),
            Style::Mixed => 1 + rng.below(6),
            Style::Large => 1,
            Style::Bulk => 300,
            Style::Tiny => 4_000 + rng.below(12_000),
        };
        let ids = match style {
            Style::Unique | Style::Large => false,
            Style::Mixed | Style::Bulk | Style::Tiny => rng.percent(60),
        };
        let event = |nth| Self::event(&mut rng, (number, nth, count), style, ids);
        Self { events: (0..count).map(event).collect(), expected: None, durability: None }
    }

    fn event(
        rng: &mut Rng,
        (number, nth, count): (u64, u64, u64),
        style: Style,
        ids: bool,
    ) -> SubmittedEvent {
        let mut metadata = [0; 16];
        metadata[..8].copy_from_slice(&number.to_le_bytes());
        metadata[8..12].copy_from_slice(&(nth as u32).to_le_bytes());
        metadata[12..].copy_from_slice(&(count as u32).to_le_bytes());
        let mut own = SubmittedEvent {
            entity: format!("entity:{}", rng.below(6)),
            fact: format!("fact:{}", rng.below(4)),
            scope: String::new(),
            tags: Vec::new(),
            metadata,
            id: None,
            payload: Vec::new(),
        };
        match style {
            Style::Unique => {
                own.entity = format!("unique:{:016x}", rng.next_u64());
                own.fact = format!("happened:{:016x}", rng.next_u64());
            }
            Style::Mixed => {
                own.scope = format!("org:{}/team:{}", rng.below(2), rng.below(3));
                let tagged = (0..3).filter(|_| rng.percent(50));
                own.tags = tagged.map(|tag| format!("tag:{tag}")).collect();
                own.payload = vec![number as u8; rng.below(3000) as usize];
            }
            Style::Large => {
                own.entity = format!("large:{}", rng.below(6));
                let length = 200_000 + rng.below(150_000);
                own.payload = vec![number as u8 | 1; length as usize];
            }
            Style::Bulk => own.entity = format!("bulk:{}", rng.below(50)),
            Style::Tiny => own.entity = format!("tiny:{}", rng.below(5000)),
        }
        own.id = ids.then(|| id_of(number, nth));
        own
    }

    pub(crate) fn options(&self) -> AppendOptions {
        let (expected, durability) = (self.expected, self.durability);
        AppendOptions { expected, durability, ..AppendOptions::default() }
    }

    pub(crate) fn new_events(&self) -> Vec<NewEvent<'_>> {
        self.events.iter().map(SubmittedEvent::event).collect()
    }
}

pub(crate) fn id_of(number: u64, nth: u64) -> [u8; 16] {
    (u128::from(number + 1) << 64 | u128::from(nth)).to_be_bytes()
}

/// All submitted appends, by number.
#[derive(Debug, Clone, Default)]
pub struct History(pub Vec<Append>);

/// The next step of a workload. It is planned before it is carried out, so that another process can
/// work out the same plan.
#[derive(Debug, Clone)]
pub enum Step {
    /// An append whose caller waits, and usually does the writer's work.
    Append(u64),
    /// Submissions for the writer's threads, each with the numbers of its appends.
    Submit(Vec<Range<u64>>),
    /// A sync.
    Sync,
}

impl History {
    /// Creates a history with empty placeholders for the appends before `number`.
    pub fn starting_at(number: u64) -> Self {
        let none = Append { events: Vec::new(), expected: None, durability: None };
        Self(vec![none; number as usize])
    }

    /// The number of the next append.
    pub fn next_number(&self) -> u64 {
        self.0.len() as u64
    }

    /// Plans the next step.
    pub fn plan(&mut self, styles: &[(Style, u64)], seed: u64, rng: &mut Rng) -> Step {
        match rng.below(10) {
            0..5 => Step::Append(self.plan_append(styles, seed, rng)),
            5..9 => {
                let submissions = 1 + rng.below(4);
                let plan = |_| self.plan_submission(styles, seed, rng);
                Step::Submit((0..submissions).map(plan).collect())
            }
            _ => Step::Sync,
        }
    }

    /// Plans several appends, some of which are refused because of others.
    fn plan_submission(&mut self, styles: &[(Style, u64)], seed: u64, rng: &mut Rng) -> Range<u64> {
        let first = self.next_number();
        for _ in 0..=rng.below(3) {
            let number = self.plan_append(styles, seed, rng);
            if rng.percent(40) {
                self.contend(number as usize);
            }
        }
        first..self.next_number()
    }

    pub(crate) fn plan_append(&mut self, styles: &[(Style, u64)], seed: u64, rng: &mut Rng) -> u64 {
        let number = self.next_number();
        let mut pick = rng.below(styles.iter().map(|(_, weight)| weight).sum());
        let style = styles.iter().find(|(_, weight)| {
            let found = pick < *weight;
            pick = pick.saturating_sub(*weight);
            found
        });
        let mut append = Append::of(seed, number, style.map_or(Style::Unique, |one| one.0));
        if rng.percent(10) {
            append.durability = Some(Durability::Sync);
        }
        self.0.push(append);
        number
    }

    /// Makes an append expect that its entity has no events, and assigns it the entity of the
    /// append before it. So it is refused because of an event that may not be durable yet.
    fn contend(&mut self, number: usize) {
        let before = number.checked_sub(1).and_then(|before| self.0.get(before));
        let entity = before.and_then(|append| append.events.first()).map(|own| own.entity.clone());
        let append = &mut self.0[number];
        if let (Some(entity), [own]) = (entity, &mut append.events[..]) {
            own.entity = entity;
            append.expected = Some(Expected::None);
        }
    }
}
