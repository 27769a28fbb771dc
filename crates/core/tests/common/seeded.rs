//! The configuration of every property test. The seed is fixed, so that no run fails by chance.

use proptest::test_runner::{Config, RngSeed};

/// Runs `count` cases. `TETRALOG_SEED` selects other cases, and `TETRALOG_CASES` multiplies their number.
pub(crate) fn cases(count: u32) -> Config {
    let cases = count * number("TETRALOG_CASES");
    Config {
        cases,
        max_global_rejects: cases.max(1024),
        rng_seed: RngSeed::Fixed(number("TETRALOG_SEED").into()),
        // The seed repeats a failure.
        failure_persistence: None,
        ..Config::default()
    }
}

/// The number in an environment variable; 1 if it is not set.
fn number(name: &str) -> u32 {
    let Ok(text) = std::env::var(name) else { return 1 };
    text.parse().unwrap_or_else(|_| panic!("{name} must be a whole number, not '{text}'"))
}
