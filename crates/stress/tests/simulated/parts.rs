//! Tests of the simulator's own parts. They are here, because unit tests would compile the engine again.

use tetralog_stress::disk::{Bytes, Content};
use tetralog_stress::promise::Promise;
use tetralog_stress::real::message::Message;

#[test]
fn written_bytes_read_back_and_all_others_are_zeros() {
    let mut content = Content::default();
    content.grow(10_000);
    content.write(&Bytes::of(&[7; 5000]), 4000);
    content.zero(4090..4200);
    let bytes = content.bytes();
    let wanted = |at: usize| (4000..9000).contains(&at) && !(4090..4200).contains(&at);
    assert!((0..10_000).all(|at| bytes[at] == if wanted(at) { 7 } else { 0 }));
    assert!(content.is_untouched(12_288..20_000));
    assert!(!content.is_untouched(4096..4097));
}

#[test]
fn every_line_reads_back_as_written() {
    let lines = [
        Message::Submitting(7),
        Message::Promised(Promise::Acknowledged { append: 1, position: 2, durable: true }),
        Message::Promised(Promise::Acknowledged { append: 1, position: 2, durable: false }),
        Message::Promised(Promise::Synced),
        Message::Promised(Promise::SyncedBelow(9)),
        Message::Promised(Promise::Reached { entity: "a b".to_owned(), version: 3 }),
        Message::Promised(Promise::KeptAside(5)),
        Message::Failed("no space left".to_owned()),
    ];
    for line in lines {
        let text = line.encode().unwrap();
        let read = Message::decode(text.strip_suffix('\n').unwrap());
        assert_eq!(format!("{:?}", read.unwrap()), format!("{line:?}"));
    }
}
