//! Lists the states in which a power cut can leave the disk. Each change that was not yet synced has
//! one of three fates: it is dropped, kept, or torn so that only a part of it is kept.

use std::ops::Range;

use crate::disk::{Cut, Effect, Image, Pending, SyncState};
use crate::rng::Rng;

/// Bytes that a disk writes as a whole or not at all.
const SECTOR: u64 = 512;
/// Bytes that a processor stores at once.
const WORD: u64 = 8;
/// Up to this number of pending changes to the log, every subset of them is tried.
const EXHAUSTIVE_MAX: usize = 8;
/// Of a page that is overwritten repeatedly, at most this many versions are tried.
const VERSIONS_MAX: usize = 3;

/// The fate of a change.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Fate {
    Dropped,
    Kept,
    /// Only a part of it is on the disk.
    Torn(Tear),
}

/// The part of torn data that is kept.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Tear {
    /// The bytes before an offset.
    Before(u64),
    /// The bytes from an offset on.
    After(u64),
    /// Random sectors, chosen by this seed.
    Sectors(u64),
}

/// Indexes of changes that overwrite each other, so that at most one counts.
type Slot = Vec<usize>;

/// The effort spent on a cut.
#[derive(Debug, Clone, Copy)]
pub struct Effort {
    /// The maximum number of states to try.
    pub states: usize,
    /// Whether to try all subsets if there are few changes.
    pub exhaustive: bool,
}

/// The states in which a cut can leave the disk.
#[derive(Debug)]
pub struct States<'a> {
    cut: &'a Cut,
    log: Vec<Slot>,
    derived: Vec<usize>,
    /// Whether the visited states include all subsets of the log's changes.
    pub complete: bool,
}

impl<'a> States<'a> {
    /// Collects the changes that the cut may or may not have left on the disk.
    pub fn of(cut: &'a Cut) -> Self {
        let (mut log, mut derived) = (Vec::<Slot>::new(), Vec::new());
        for (nth, pending) in cut.pending.iter().enumerate() {
            if pending.sync_state == SyncState::Durable {
                continue;
            }
            if is_derived(pending) {
                derived.push(nth);
                continue;
            }
            let same = |slot: &&mut Slot| {
                slot.first().is_some_and(|first| overwrites(pending, &cut.pending[*first]))
            };
            match log.iter_mut().find(same) {
                Some(slot) => slot.push(nth),
                None => log.push(vec![nth]),
            }
        }
        let complete = log.len() <= EXHAUSTIVE_MAX;
        Self { cut, log, derived, complete }
    }

    /// Calls `visit` with as many states as the effort allows, each with a description.
    pub fn visit(&mut self, effort: Effort, rng: &mut Rng, visit: &mut dyn FnMut(Image, &str)) {
        let mut chosen = if self.complete && effort.exhaustive {
            let mut subsets = self.subsets(rng);
            subsets.extend(self.tears(rng));
            subsets
        } else {
            (0..effort.states).map(|_| self.sample(rng)).collect()
        };
        // Two states are always tried: without any change, and with all of them.
        chosen.insert(0, vec![Fate::Dropped; self.cut.pending.len()]);
        chosen.insert(1, vec![Fate::Kept; self.cut.pending.len()]);
        if chosen.len() > effort.states {
            self.complete = false;
            while chosen.len() > effort.states {
                let nth = 2 + rng.below(chosen.len() as u64 - 2) as usize;
                chosen.swap_remove(nth);
            }
        }
        for (nth, mut fates) in chosen.into_iter().enumerate() {
            if nth >= 2 {
                self.choose_derived(&mut fates, rng);
            }
            visit(self.build(&fates), &self.describe(&fates));
        }
    }

    /// Every subset of the log's changes.
    fn subsets(&self, rng: &mut Rng) -> Vec<Vec<Fate>> {
        let mut all = vec![vec![Fate::Dropped; self.cut.pending.len()]];
        for slot in &self.log {
            let mut versions: Vec<usize> = slot.clone();
            while versions.len() > VERSIONS_MAX {
                versions.remove(1 + rng.below(versions.len() as u64 - 2) as usize);
            }
            let with = |fates: &Vec<Fate>, version: usize| {
                let mut fates = fates.clone();
                fates[version] = Fate::Kept;
                fates
            };
            let more: Vec<_> = versions
                .iter()
                .flat_map(|version| all.iter().map(|fates| with(fates, *version)))
                .collect();
            all.extend(more);
        }
        all
    }

    /// States in which one change of the log is torn, while all, none or half of the others are
    /// kept.
    fn tears(&self, rng: &mut Rng) -> Vec<Vec<Fate>> {
        let mut all = Vec::new();
        for torn in self.log.iter().filter_map(|slot| slot.last().copied()) {
            if tearable(&self.cut.pending[torn]).is_none() {
                continue;
            }
            for percent in [0, 50, 100] {
                for _ in 0..3 {
                    let mut fates = self.sample_with(percent, 0, rng);
                    fates[torn] = tear(&self.cut.pending[torn], rng);
                    all.push(fates);
                }
            }
        }
        all
    }

    fn sample(&self, rng: &mut Rng) -> Vec<Fate> {
        let percent = [2, 20, 50, 80, 98][rng.below(5) as usize];
        let torn = [0, 10, 50][rng.below(3) as usize];
        self.sample_with(percent, torn, rng)
    }

    fn sample_with(&self, kept: u64, torn: u64, rng: &mut Rng) -> Vec<Fate> {
        let mut fates = vec![Fate::Dropped; self.cut.pending.len()];
        for slot in &self.log {
            if rng.percent(kept) {
                let version = slot[rng.below(slot.len() as u64) as usize];
                let tears = rng.percent(torn);
                let pending = &self.cut.pending[version];
                fates[version] = if tears { tear(pending, rng) } else { Fate::Kept };
            }
        }
        fates
    }

    fn choose_derived(&self, fates: &mut [Fate], rng: &mut Rng) {
        let (kept, torn) = ([0, 50, 95, 100][rng.below(4) as usize], rng.below(2) * 10);
        for nth in &self.derived {
            fates[*nth] = match rng.percent(kept) {
                true if rng.percent(torn) => tear(&self.cut.pending[*nth], rng),
                true => Fate::Kept,
                false => Fate::Dropped,
            };
        }
    }

    fn build(&self, fates: &[Fate]) -> Image {
        let mut image = self.cut.image.clone();
        for (pending, fate) in self.cut.pending.iter().zip(fates) {
            match fate {
                Fate::Dropped if pending.sync_state != SyncState::Durable => {}
                Fate::Dropped | Fate::Kept => image.apply(&pending.effect),
                Fate::Torn(tear) => tear.apply(&pending.effect, &mut image),
            }
        }
        image.prune();
        image
    }

    fn describe(&self, fates: &[Fate]) -> String {
        let changes = self.log.iter().flatten().map(|nth| {
            let (pending, fate) = (&self.cut.pending[*nth], &fates[*nth]);
            let name = pending.path.file_name().unwrap_or_default().to_string_lossy();
            let what = match &pending.effect {
                Effect::Data { offset, bytes, .. } => format!("{offset}+{}", bytes.length()),
                Effect::Grown(_, length) => format!("length {length}"),
                Effect::Emptied(_) => "emptied".to_owned(),
                Effect::Punched(_, range) => format!("punched {}..{}", range.start, range.end),
                Effect::Names(_) => "name".to_owned(),
            };
            format!("{name} {what}: {fate:?}")
        });
        let shown: Vec<String> = changes.collect();
        let most = shown.len().saturating_sub(24);
        shown[most..].join("; ")
    }
}

/// Whether a change belongs to a file that can be built again from the log.
fn is_derived(pending: &Pending) -> bool {
    let path = &pending.path;
    let below = |folder: &str| path.parent().is_some_and(|parent| parent.ends_with(folder));
    let segment = path.extension().is_some_and(|ending| ending == "seg");
    below("runs") || below("segments") && !segment || path.ends_with("LOCK")
}

fn overwrites(later: &Pending, earlier: &Pending) -> bool {
    match (&later.effect, &earlier.effect) {
        (
            Effect::Data { inode, offset, bytes, .. },
            Effect::Data { inode: own, offset: at, bytes: others, .. },
        ) => {
            (inode, offset, bytes.length()) == (own, at, others.length())
                && later.path.ends_with("HEAD")
        }
        _ => false,
    }
}

/// The range of a change's data if it can be torn, and the number of bytes that are written at
/// once.
fn tearable(pending: &Pending) -> Option<(Range<u64>, u64)> {
    match &pending.effect {
        Effect::Data { offset, bytes, stored, .. } => {
            let range = *offset..offset + bytes.length();
            let unit = if *stored { WORD } else { SECTOR };
            (range.start / unit < (range.end - 1) / unit).then_some((range, unit))
        }
        _ => None,
    }
}

fn tear(pending: &Pending, rng: &mut Rng) -> Fate {
    let Some((range, unit)) = tearable(pending) else { return Fate::Kept };
    let (first, last) = (range.start / unit + 1, (range.end - 1) / unit);
    let at = (first + rng.below(last - first + 1)) * unit;
    Fate::Torn(match rng.below(3) {
        0 => Tear::Before(at),
        1 => Tear::After(at),
        _ => Tear::Sectors(rng.next_u64()),
    })
}

impl Tear {
    fn apply(&self, effect: &Effect, image: &mut Image) {
        let Effect::Data { inode, offset, bytes, stored } = effect else { return };
        let end = offset + bytes.length();
        let mut keep = |range: Range<u64>| {
            let bytes = bytes.part(range.start - offset..range.end - offset);
            let (inode, stored) = (*inode, *stored);
            image.apply(&Effect::Data { inode, offset: range.start, bytes, stored });
        };
        match self {
            Self::Before(at) => keep(*offset..*at),
            Self::After(at) => keep(*at..end),
            Self::Sectors(seed) => {
                let mut rng = Rng::new(*seed);
                for sector in offset / SECTOR..end.div_ceil(SECTOR) {
                    let range = (*offset).max(sector * SECTOR)..end.min((sector + 1) * SECTOR);
                    if rng.percent(50) {
                        keep(range);
                    }
                }
            }
        }
    }
}
