//! The events that the benchmarks store. They are the same on every machine.

/// The number of entities.
pub const ENTITIES: usize = 10_000;
/// The length of a payload.
pub const PAYLOAD_BYTES: usize = 256;
/// The content type of a payload.
pub const CONTENT_TYPE: &str = "application/octet-stream";

/// Pseudorandom numbers from a seed (`SplitMix64`).
#[derive(Debug)]
pub struct Numbers(pub u64);

impl Numbers {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// Returns the next number, from 0 and below a limit.
    pub fn below(&mut self, limit: usize) -> usize {
        (self.next() % limit as u64) as usize
    }
}

/// Returns the name of an entity.
pub fn entity_name(entity: usize) -> String {
    format!("item:{entity}")
}

/// Returns the entity of each of so many events. All entities occur equally often, in random order.
pub fn shuffled_entities(events: usize) -> Vec<usize> {
    let mut entities: Vec<_> = (0..events).map(|event| event % ENTITIES).collect();
    let mut numbers = Numbers(1);
    for event in (1..events).rev() {
        entities.swap(event, numbers.below(event + 1));
    }
    entities
}

/// Returns the payload of an event: its entity and its number, followed by bytes that derive from them.
pub fn payload(entity: usize, number: u64) -> [u8; PAYLOAD_BYTES] {
    let mut bytes = [0; PAYLOAD_BYTES];
    let mut numbers = Numbers(number << 20 | entity as u64);
    let first = numbers.0;
    for (nth, word) in bytes.as_chunks_mut::<8>().0.iter_mut().enumerate() {
        *word = if nth == 0 { first } else { numbers.next() }.to_le_bytes();
    }
    bytes
}

/// Returns the entity whose event has this payload, if the payload is intact.
pub fn entity_of(bytes: &[u8]) -> Option<usize> {
    let first = u64::from_le_bytes(*bytes.first_chunk()?);
    let entity = (first & 0xf_ffff) as usize;
    (bytes == payload(entity, first >> 20)).then_some(entity)
}

/// Reads every byte of a payload, as an application would.
#[inline]
pub fn look_at(bytes: &[u8]) -> u64 {
    let words = bytes.as_chunks::<8>().0.iter().map(|word| u64::from_le_bytes(*word));
    words.fold(0, u64::wrapping_add)
}
