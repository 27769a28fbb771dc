//! Damage of the log, and its description in messages.

/// The number that represents the MANIFEST in [`Damage::segment`]. Segments count from 1.
pub(crate) const MANIFEST: u64 = 0;

/// A damaged range of the log. The engine never truncates or silently skips one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Damage {
    /// Number of the segment; 0 is the MANIFEST.
    pub segment: u64,
    /// First damaged byte within the segment's file.
    pub offset: u64,
    /// Bytes up to the next intact frame or record, or to the end of the segment.
    pub length: u64,
    /// A description of the damage.
    pub reason: String,
    /// First and last position that cannot be read, if they are known.
    pub positions: Option<(u64, u64)>,
    /// Entities known to be affected.
    pub entities: Vec<String>,
}

impl Damage {
    /// Whether the bytes match their CRC but not their MAC, which does not happen by accident.
    pub fn is_tampered(&self) -> bool {
        self.reason.contains("its CRC but not its MAC")
    }

    /// Whether this is an intact record that refers to a damaged string. The string's frame is
    /// reported too.
    pub(crate) fn is_of_string(&self) -> bool {
        self.positions.is_some() && self.reason.starts_with("a string")
    }
}

/// Describes the first three damaged stretches, and where reading can go on.
pub(super) fn describe_damage(damage: &[Damage]) -> String {
    let mut parts: Vec<String> = damage.iter().take(3).map(describe).collect();
    if damage.len() > 3 {
        parts.push(format!("and {} more", damage.len() - 3));
    }
    if let Some(next) = next_readable(damage) {
        parts.push(format!("reading can continue from position {next}"));
    }
    parts.join("; ")
}

fn describe(damage: &Damage) -> String {
    let Damage { segment, offset, length, reason, positions, .. } = damage;
    let location = match (*segment, *length) {
        (MANIFEST, _) => "MANIFEST".to_owned(),
        (_, 0) => format!("segment {segment}, from byte {offset}"),
        _ => format!("segment {segment}, bytes {offset} to {}", offset + length - 1),
    };
    let lost = match positions {
        Some((from, to)) if from == to => format!(", position {from} cannot be read"),
        Some((from, to)) => format!(", positions {from} to {to} cannot be read"),
        None => String::new(),
    };
    format!("{location}: {reason}{lost}")
}

/// The position after the first lost stretch and all that follow it without a gap.
fn next_readable(damage: &[Damage]) -> Option<u64> {
    let mut lost: Vec<_> = damage.iter().filter_map(|damage| damage.positions).collect();
    lost.sort_unstable();
    let mut next = lost.first()?.0;
    for (from, to) in lost {
        if from <= next {
            next = next.max(to + 1);
        }
    }
    Some(next)
}
