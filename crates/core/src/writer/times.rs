//! Times and ids that the writer assigns to events: the recorded time, and the clocks and ids that
//! callers leave out.

use crate::submission::TOKEN_MASK;

/// If the system clock steps back by at most this much, generated clocks and ids keep increasing. A
/// larger step means that the clock was wrong before, so they follow it back.
const STEP_BACK_MAX_MS: u64 = 1000;
/// The minimum time between two marks.
const BETWEEN_MARKS_MS: u64 = 1000;

/// A moment in the log: all events before the position were recorded in this millisecond or earlier.
#[derive(Debug, Clone, Copy)]
struct Mark {
    ms: u64,
    position: u64,
}

/// The times of the group under construction.
#[derive(Debug, Clone)]
pub(super) struct Times {
    now_us: u64,
    recorded_us: u64,
    last_clock: u64,
    ids: IdMaker,
    /// The older one first.
    marks: [Mark; 2],
}

impl Times {
    /// Continues from the log's newest recorded time, its next position and the last generated
    /// clock.
    pub(super) fn new(recorded_us: u64, next_position: u64, last_clock: u64) -> Self {
        let mark = Mark { ms: recorded_us / 1000, position: next_position };
        Self { now_us: 0, recorded_us, last_clock, ids: IdMaker::default(), marks: [mark; 2] }
    }

    /// Begins a group at a position.
    pub(super) fn set(&mut self, now_ns: u64, position: u64) {
        let [_, newer] = self.marks;
        let ms = self.recorded_us / 1000;
        if ms >= newer.ms + BETWEEN_MARKS_MS {
            self.marks = [newer, Mark { ms, position }];
        }
        self.now_us = now_ns / 1000;
        self.recorded_us = self.recorded_us.max(self.now_us);
    }

    /// Resets the recorded time to that of a replicated log, which other nodes also write. It may
    /// be earlier than the time of a trial that was rolled back.
    pub(super) fn continue_from(&mut self, recorded_us: u64) {
        self.recorded_us = recorded_us;
    }

    /// Continues from the newest clock that any node has generated.
    pub(super) fn note_clock(&mut self, clock: u64) {
        self.last_clock = clock;
    }

    /// The recorded time of the group. It never goes back, whatever the machine's clock does.
    pub(super) fn recorded_us(&self) -> u64 {
        self.recorded_us
    }

    /// Seconds by which the recorded time is ahead of the machine's.
    pub(super) fn ahead_s(&self) -> u32 {
        u32::try_from((self.recorded_us - self.now_us) / 1_000_000).unwrap_or(u32::MAX)
    }

    /// Generates a clock value in nanoseconds since 1970. It is greater than the previous one,
    /// unless the system clock was set back.
    pub(super) fn clock(&mut self) -> u64 {
        let now = self.now_us.saturating_mul(1000);
        let continues =
            (now..=now.saturating_add(STEP_BACK_MAX_MS * 1_000_000)).contains(&self.last_clock);
        self.last_clock = if continues { self.last_clock + 1 } else { now };
        self.last_clock
    }

    /// Generates an id that ends with `token`, if there is one. `seed` is called once per
    /// millisecond.
    pub(super) fn id(&mut self, token: Option<u64>, seed: impl FnOnce() -> u128) -> [u8; 16] {
        self.ids.next(self.now_us / 1000, token, seed)
    }

    /// Returns a lower bound for the positions of events recorded in the millisecond `ms`.
    pub(super) fn first_recorded_in(&self, ms: u64) -> u64 {
        self.marks.iter().rev().find(|mark| mark.ms < ms).map_or(0, |mark| mark.position)
    }
}

/// Generates version 7 UUIDs (RFC 9562, section 5.7): a timestamp in milliseconds followed by a
/// randomly seeded counter. A store's ids therefore sort in the order in which they were generated.
#[derive(Debug, Clone, Default)]
struct IdMaker {
    ms: u64,
    /// The 74 bits after the time; seeded at random with room to count.
    low: u128,
}

impl IdMaker {
    fn next(&mut self, now_ms: u64, token: Option<u64>, seed: impl FnOnce() -> u128) -> [u8; 16] {
        const LOW_MASK: u128 = (1 << 74) - 1;
        if now_ms > self.ms || self.ms - now_ms > STEP_BACK_MAX_MS || self.low == 0 {
            self.ms = now_ms;
            // The top bit stays free, so counting within a millisecond cannot overflow.
            self.low = seed() & (LOW_MASK >> 1);
        } else {
            self.low = (self.low + 1) & LOW_MASK;
        }
        if let Some(token) = token {
            // The bits above the token count up, so that the id is above the one before.
            self.low = ((self.low | u128::from(TOKEN_MASK)) + 1 + u128::from(token)) & LOW_MASK;
        }
        let rand_a = (self.low >> 62) & 0xfff;
        let rand_b = self.low & ((1 << 62) - 1);
        let time = u128::from(self.ms & 0xffff_ffff_ffff);
        (time << 80 | 7 << 76 | rand_a << 64 | 2 << 62 | rand_b).to_be_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::made_at_ms;

    const SECOND: u64 = 1_000_000_000;
    const NOW: u64 = 1_700_000_000 * SECOND;

    #[test]
    fn made_ids_are_version_7_and_sort_by_the_order_of_making() {
        let mut maker = IdMaker::default();
        let mut last = [0; 16];
        for i in 0..10_000_u64 {
            let token = (i % 3 == 0).then_some(TOKEN_MASK - i);
            let id = maker.next(1_700_000_000_000 + i / 1000, token, || u128::MAX);
            assert!(token.is_none_or(|token| id[10..] == token.to_be_bytes()[2..]));
            assert_eq!(id[6] >> 4, 7);
            assert_eq!(id[8] >> 6, 2);
            assert!(id > last);
            last = id;
        }
    }

    #[test]
    fn a_small_step_back_of_the_machine_leaves_clocks_and_ids_growing() {
        let mut times = Times::new(0, 0, 0);
        let mut last = (0, [0; 16]);
        for now in [NOW, NOW - SECOND / 2, NOW - SECOND + 1000, NOW, NOW + SECOND] {
            times.set(now, 0);
            for _ in 0..3 {
                let next = (times.clock(), times.id(None, || 5));
                assert!(next.0 > last.0 && next.1 > last.1, "{next:?} after {last:?}");
                last = next;
            }
            assert_eq!(times.ahead_s(), 0);
        }
    }

    #[test]
    fn after_a_clock_that_was_ahead_only_the_recorded_time_stays_ahead() {
        let ahead = NOW + 7200 * SECOND;
        let mut times = Times::new(ahead / 1000, 0, ahead);
        times.set(NOW, 0);
        assert_eq!(times.clock(), NOW);
        assert_eq!(times.clock(), NOW + 1);
        assert_eq!(made_at_ms(&times.id(None, || 5)), Some(NOW / 1_000_000));
        assert_eq!((times.recorded_us(), times.ahead_s()), (ahead / 1000, 7200));
        // The same holds within one process.
        times.set(ahead, 0);
        times.id(None, || 5);
        times.set(NOW + SECOND, 0);
        assert_eq!(times.clock(), NOW + SECOND);
        assert_eq!(made_at_ms(&times.id(None, || 5)), Some((NOW + SECOND) / 1_000_000));
    }

    #[test]
    fn no_event_before_the_position_of_a_moment_was_recorded_later() {
        let mut times = Times::new(0, 0, 0);
        let mut recorded = Vec::new();
        for step in 0..500_u64 {
            times.set(NOW + step * SECOND / 70, step);
            recorded.push(times.recorded_us() / 1000);
            let newest = times.first_recorded_in(times.recorded_us() / 1000);
            assert!(step < 200 || step - newest <= 150, "the search begins near the end");
            for ms in recorded.iter().rev().take(300) {
                let first = recorded.partition_point(|other| other < ms) as u64;
                assert!(times.first_recorded_in(*ms) <= first);
            }
        }
    }
}
