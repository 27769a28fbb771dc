//! Records the changes of a disk, and finds out which of them are durable at each moment.

use std::collections::HashMap;
use std::path::PathBuf;

use super::content::{Bytes, Content};
use super::image::{Effect, Image, Inode};
use crate::promise::{Promise, Promises};

/// A change that may not be durable yet.
#[derive(Debug, Clone)]
pub struct Pending {
    /// The path by which it was made.
    pub path: PathBuf,
    /// The change.
    pub effect: Effect,
    /// Whether it can become durable.
    pub sync_state: SyncState,
}

/// Whether a pending change can still become durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SyncState {
    /// The next sync makes it durable.
    Unsynced,
    /// A sync has failed, and no later one makes it durable.
    Lost,
    /// A sync has made it durable. It stays in the list because an earlier change of the same file is
    /// lost, and the order matters.
    Durable,
}

/// The target of a sync.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Target {
    /// A file, with its data and its length.
    File(Inode),
    /// The names in a directory.
    Directory(PathBuf),
}

impl Target {
    fn covers(&self, effect: &Effect) -> bool {
        match self {
            Self::File(inode) => effect.inode() == Some(*inode),
            Self::Directory(directory) => effect.directory() == Some(directory),
        }
    }
}

/// An entry of the recording.
#[derive(Debug, Clone)]
pub enum Entry {
    /// A change was made.
    Changed(Pending),
    /// A sync began. It covers all changes before it.
    SyncBegan {
        /// Number of the sync.
        sync: u64,
        /// Its target.
        target: Target,
    },
    /// A sync is about to return.
    SyncEnded {
        /// Number of the sync.
        sync: u64,
        /// Whether it returns an error.
        failed: bool,
    },
    /// The engine made a promise.
    Promised(Promise),
}

/// Everything that happened to a disk.
#[derive(Debug, Clone, Default)]
pub struct Recording {
    /// The durable state at the beginning.
    pub image: Image,
    /// The pending changes at the beginning.
    pub pending: Vec<Pending>,
    /// The entries since then, in order.
    pub log: Vec<Entry>,
}

/// A moment at which the power may be cut.
#[derive(Debug, Clone)]
pub struct Cut {
    /// Number of log entries before it.
    pub at: usize,
    /// The state that is certainly on the disk.
    pub image: Image,
    /// Changes that may be on the disk too.
    pub pending: Vec<Pending>,
    /// Everything promised so far.
    pub promised: Promises,
}

/// The reason why a moment is visited.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Moment {
    /// A sync is about to take effect, or the recording ends, so the pending changes are at a peak.
    Peak,
    /// The moment was picked at random.
    Random,
}

impl Recording {
    /// Everything promised up to the end of the recording.
    pub fn promised(&self, before: &Promises) -> Promises {
        let mut promised = before.clone();
        for entry in &self.log {
            if let Entry::Promised(promise) = entry {
                promised.add(promise);
            }
        }
        promised
    }

    /// Visits the moments that have to be tried, in order.
    ///
    /// Pending changes only grow until a sync makes some durable, and promises never expire. So
    /// every state that a cut at any entry can leave is also possible at the next *peak*,
    /// with the same promises or more. These moments are just before a sync takes effect, and at
    /// the end.
    ///
    /// `pick_extra` selects further moments. They matter for tests that keep the system running, in which
    /// nothing is lost.
    pub fn cuts(
        &self,
        promised: &Promises,
        pick_extra: &mut dyn FnMut() -> bool,
        visit: &mut dyn FnMut(&Cut, Moment),
    ) {
        let (image, pending) = (self.image.clone(), self.pending.clone());
        let mut cut = Cut { at: 0, image, pending, promised: promised.clone() };
        let mut syncs = HashMap::new();
        for (at, entry) in self.log.iter().enumerate() {
            cut.at = at;
            if pick_extra() {
                visit(&cut, Moment::Random);
            }
            match entry {
                Entry::Changed(pending) => cut.add(pending),
                Entry::Promised(promise) => cut.promised.add(promise),
                Entry::SyncBegan { sync, target } => {
                    syncs.insert(*sync, (target, cut.pending.len()));
                }
                Entry::SyncEnded { sync, failed } => {
                    let Some((target, before)) = syncs.remove(sync) else { continue };
                    let covered = |pending: &Pending| {
                        pending.sync_state == SyncState::Unsynced && target.covers(&pending.effect)
                    };
                    if *failed {
                        let own = cut.pending.iter_mut().take(before).filter(|one| covered(one));
                        own.for_each(|pending| pending.sync_state = SyncState::Lost);
                        continue;
                    }
                    if cut.pending.iter().take(before).any(covered) {
                        visit(&cut, Moment::Peak);
                    }
                    let settled = cut.settle(before, covered);
                    for (_, other) in syncs.values_mut() {
                        *other -= settled.iter().filter(|index| **index < *other).count();
                    }
                }
            }
        }
        cut.at = self.log.len();
        visit(&cut, Moment::Peak);
    }
}

impl Cut {
    /// The state of the disk if it has only what is certainly durable.
    pub fn durable_image(&self) -> Image {
        let mut image = self.image.clone();
        let durable = self.pending.iter().filter(|one| one.sync_state == SyncState::Durable);
        durable.for_each(|one| image.apply(&one.effect));
        image.prune();
        image
    }

    fn add(&mut self, pending: &Pending) {
        if let Effect::Data { inode, offset, bytes: Bytes::Zeros(length), .. } = &pending.effect {
            let range = *offset..offset + length;
            let overlaps = |other: &Pending| match &other.effect {
                Effect::Data { inode: own, offset, bytes, .. } => {
                    own == inode && *offset < range.end && range.start < offset + bytes.length()
                }
                effect => effect.inode() == Some(*inode) && !matches!(effect, Effect::Grown(..)),
            };
            let untouched = |content: &Content| content.is_untouched(range.clone());
            // These zeros replace zeros, so nothing can be lost.
            if self.image.content(*inode).is_none_or(untouched)
                && !self.pending.iter().any(overlaps)
            {
                return;
            }
        }
        self.pending.push(pending.clone());
    }

    /// Makes the changes durable that a sync covers. Returns their indexes in the list of pending
    /// ones.
    fn settle(&mut self, before: usize, covered: impl Fn(&Pending) -> bool) -> Vec<usize> {
        let mut settled = Vec::new();
        let mut index = 0;
        let lost = |pending: &Pending| pending.sync_state == SyncState::Lost;
        let with_losses: Vec<_> =
            self.pending.iter().filter(|one| lost(one)).map(|one| one.effect.inode()).collect();
        let image = &mut self.image;
        self.pending.retain_mut(|pending| {
            let mut now = index < before && covered(pending);
            if now && with_losses.contains(&pending.effect.inode()) {
                pending.sync_state = SyncState::Durable;
                now = false;
            }
            if now {
                image.apply(&pending.effect);
                settled.push(index);
            }
            index += 1;
            !now
        });
        settled
    }
}
