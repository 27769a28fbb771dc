//! Tables of the measurements.

use std::fmt::{Display, Formatter, Result};

use crate::machine::load;

/// A measure, and whether less is better.
pub const MEASURES: [(&str, bool); 8] = [
    ("1 caller, appends/s", false),
    ("16 callers, appends/s", false),
    ("64 callers, appends/s", false),
    ("batches of 100, events/s", false),
    ("an entity's 100 events, reads/s", false),
    ("scan, events/s", false),
    ("open, ms", true),
    ("open and read an entity, ms", true),
];

pub struct Report<const N: usize> {
    names: [&'static str; N],
    /// Values of the rounds, by competitor and measure.
    values: [[Vec<f64>; MEASURES.len()]; N],
    /// Syncs a second of a bare file, by round.
    pub syncs: Vec<f64>,
    /// Share of the processors' time that other processes had.
    pub others: f64,
    load: String,
}

impl<const N: usize> Report<N> {
    pub fn new(names: [&'static str; N]) -> Self {
        let values = [const { [const { Vec::new() }; MEASURES.len()] }; N];
        Self { names, values, syncs: Vec::new(), others: 0.0, load: load() }
    }

    pub fn add(&mut self, competitor: usize, values: [f64; MEASURES.len()]) {
        for (all, value) in self.values[competitor].iter_mut().zip(values) {
            all.push(value);
            all.sort_by(f64::total_cmp);
        }
    }

    fn median(&self, competitor: usize, measure: usize) -> f64 {
        let values = &self.values[competitor][measure];
        values[values.len() / 2]
    }

    /// Whether a competitor's rounds overlap with those of the first.
    fn is_tied(&self, competitor: usize, measure: usize) -> bool {
        let (first, other) = (&self.values[0][measure], &self.values[competitor][measure]);
        first.first() <= other.last() && other.first() <= first.last()
    }
}

impl<const N: usize> Display for Report<N> {
    fn fmt(&self, out: &mut Formatter<'_>) -> Result {
        let (first, others) = self.names.split_first().unwrap();
        writeln!(
            out,
            "How many times as fast {first} is as each of the others, by medians. Two are tied if their rounds overlap.\n"
        )?;
        writeln!(out, "| | {} |\n|---|{}", others.join(" | "), "---:|".repeat(N - 1))?;
        for (measure, (name, less_is_better)) in MEASURES.iter().enumerate() {
            write!(out, "| {name} |")?;
            for other in 1..N {
                let ratio = self.median(0, measure) / self.median(other, measure);
                let ratio = if *less_is_better { 1.0 / ratio } else { ratio };
                let cell =
                    if self.is_tied(other, measure) { "tied".into() } else { rounded(ratio) };
                write!(out, " {cell} |")?;
            }
            writeln!(out)?;
        }
        writeln!(
            out,
            "\nMedians, and the lowest and the highest of {} rounds:\n",
            self.syncs.len()
        )?;
        writeln!(out, "| | {} |\n|---|{}", self.names.join(" | "), "---:|".repeat(N))?;
        for (measure, (name, _)) in MEASURES.iter().enumerate() {
            write!(out, "| {name} |")?;
            for competitor in 0..N {
                let values = &self.values[competitor][measure];
                let (low, high) = (rounded(values[0]), rounded(values[values.len() - 1]));
                write!(out, " {} ({low} to {high}) |", rounded(self.median(competitor, measure)))?;
            }
            writeln!(out)?;
        }
        let syncs: Vec<_> = self.syncs.iter().map(|syncs| rounded(*syncs)).collect();
        writeln!(
            out,
            "\nA bare file was written and synced {} times a second, by round.",
            syncs.join(", ")
        )?;
        let others = self.others * 100.0;
        writeln!(
            out,
            "The load was {} before; others had {others:.0} % of the processors meanwhile.",
            self.load
        )
    }
}

/// Three digits that count.
fn rounded(value: f64) -> String {
    let digits = 2 - value.abs().log10().floor().clamp(-3.0, 2.0) as i32;
    format!("{value:.*}", digits as usize)
}
