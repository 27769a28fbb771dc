//! Tetralog's engine, with the options that it has by default. The tag of other engines is an entity here, or,
//! in `TetralogByTag`, a tag beside it.

use std::path::Path;

use tetralog_core::{
    AppendOptions, Condition, Error, Filter, NewEvent, Pattern, Store, StoreOptions, Subject,
};
use tetralog_workload::events::CONTENT_TYPE;
use tetralog_workload::reading::read;

use crate::engine::{Engine, New, Reader, TYPE};

pub struct Tetralog(Store);

impl Engine for Tetralog {
    fn open(directory: &Path) -> Self {
        Self(Store::open(directory, StoreOptions::default()).unwrap())
    }

    fn close(self) {
        self.0.close().unwrap();
    }

    fn append(&self, events: &[New<'_>]) -> u64 {
        let events: Vec<_> = events.iter().map(event).collect();
        let receipt = self.0.append(&events, &AppendOptions::default()).unwrap();
        receipt.positions.unwrap().1
    }

    fn append_unless(&self, new: &New<'_>, after: u64) -> Option<u64> {
        let entity = Some(vec![Pattern::Exact(new.entity.to_owned())]);
        let filter = Filter { entity, ..Filter::default() };
        append_unless(&self.0, event(new), filter, after)
    }

    fn count(&self) -> u64 {
        self.0.stats().unwrap().events
    }

    fn read_entity(&self, entity: &str, reader: Reader<'_>) {
        read(&self.0, Subject::Stream(entity.to_owned()), reader);
    }

    fn scan(&self, reader: Reader<'_>) {
        read(&self.0, Subject::All, reader);
    }
}

/// The same, but conditions and reads name a tag.
pub struct TetralogByTag(Tetralog);

impl Engine for TetralogByTag {
    fn open(directory: &Path) -> Self {
        Self(Tetralog::open(directory))
    }

    fn close(self) {
        self.0.close();
    }

    fn append(&self, events: &[New<'_>]) -> u64 {
        let events: Vec<_> = events.iter().map(tagged).collect();
        let receipt = self.0.0.append(&events, &AppendOptions::default()).unwrap();
        receipt.positions.unwrap().1
    }

    fn append_unless(&self, new: &New<'_>, after: u64) -> Option<u64> {
        append_unless(&self.0.0, tagged(new), by_tag(new.entity), after)
    }

    fn count(&self) -> u64 {
        self.0.count()
    }

    fn read_entity(&self, entity: &str, reader: Reader<'_>) {
        read(&self.0.0, Subject::Query(vec![by_tag(entity)]), reader);
    }

    fn scan(&self, reader: Reader<'_>) {
        self.0.scan(reader);
    }
}

fn append_unless(store: &Store, event: NewEvent<'_>, filter: Filter, after: u64) -> Option<u64> {
    let condition = Condition { filters: vec![filter], after: Some(after) };
    let options = AppendOptions { unless: vec![condition], ..AppendOptions::default() };
    match store.append(&[event], &options) {
        Ok(receipt) => Some(receipt.positions.unwrap().1),
        Err(Error::ConditionFailed { .. }) => None,
        Err(error) => panic!("{error}"),
    }
}

fn event<'a>(new: &New<'a>) -> NewEvent<'a> {
    NewEvent {
        entity: new.entity,
        fact: TYPE,
        content_type: CONTENT_TYPE,
        payload: new.payload,
        ..NewEvent::default()
    }
}

fn tagged<'a>(new: &New<'a>) -> NewEvent<'a> {
    NewEvent { tags: vec![new.entity], ..event(new) }
}

fn by_tag(entity: &str) -> Filter {
    Filter { tags_all: Some(vec![entity.to_owned()]), ..Filter::default() }
}
