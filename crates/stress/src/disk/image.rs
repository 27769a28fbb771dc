//! The state of a disk, and the changes that lead to it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::content::{Bytes, Content};

/// Identifies a file, whatever names it has.
pub type Inode = u64;

/// The file or directory that has a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Node {
    /// A directory.
    Directory,
    /// A file.
    File(Inode),
}

/// A change of a disk. It becomes durable as a whole, except for data, which becomes durable sector
/// by sector.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Bytes were written to a file.
    Data {
        /// The file.
        inode: Inode,
        /// Their offset in the file.
        offset: u64,
        /// The bytes.
        bytes: Bytes,
        /// Whether they were stored through a mapping. The kernel may then write a page that is
        /// only half stored.
        stored: bool,
    },
    /// A file has at least this length.
    Grown(Inode, u64),
    /// A file was emptied.
    Emptied(Inode),
    /// A range of a file was freed.
    Punched(Inode, Range<u64>),
    /// Names in one directory were changed together.
    Names(Vec<(PathBuf, Option<Node>)>),
}

impl Effect {
    /// The file whose sync makes the change durable; `None` for names.
    pub fn inode(&self) -> Option<Inode> {
        match self {
            Self::Data { inode, .. }
            | Self::Grown(inode, _)
            | Self::Emptied(inode)
            | Self::Punched(inode, _) => Some(*inode),
            Self::Names(_) => None,
        }
    }

    /// The directory whose sync makes the change durable; `None` for anything but names.
    pub fn directory(&self) -> Option<&Path> {
        match self {
            Self::Names(changes) => changes.first().and_then(|(path, _)| path.parent()),
            _ => None,
        }
    }
}

/// The state of a disk.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Image {
    names: BTreeMap<PathBuf, Node>,
    files: BTreeMap<Inode, Arc<Content>>,
    /// Distinguishes the files of a volume from those of its snapshots.
    pub(super) volume: u64,
}

impl Image {
    /// Applies a change.
    pub fn apply(&mut self, effect: &Effect) {
        match effect {
            Effect::Data { inode, offset, bytes, .. } => self.file(*inode).write(bytes, *offset),
            Effect::Grown(inode, length) => self.file(*inode).grow(*length),
            Effect::Emptied(inode) => self.file(*inode).empty(),
            Effect::Punched(inode, range) => self.file(*inode).zero(range.clone()),
            Effect::Names(changes) => {
                for (path, node) in changes {
                    match node {
                        Some(node) => self.names.insert(path.clone(), *node),
                        None => self.names.remove(path),
                    };
                }
            }
        }
    }

    fn file(&mut self, inode: Inode) -> &mut Content {
        Arc::make_mut(self.files.entry(inode).or_default())
    }

    /// Removes every file that is unreachable, including the contents of lost directories.
    pub fn prune(&mut self) {
        let names = self.names.clone();
        let is_there = |path: &PathBuf| {
            let mut above = path.ancestors().skip(1).take_while(|above| above.parent().is_some());
            above.all(|directory| names.get(directory) == Some(&Node::Directory))
        };
        self.names.retain(|path, _| is_there(path));
        let used: Vec<Inode> = self.files().map(|(_, inode)| inode).collect();
        self.files.retain(|inode, _| used.contains(inode));
    }

    /// The file or directory at a path.
    pub fn node(&self, path: &Path) -> Option<Node> {
        if path.parent().is_none() {
            return Some(Node::Directory);
        }
        self.names.get(path).copied()
    }

    /// The contents of a file.
    pub fn content(&self, inode: Inode) -> Option<&Content> {
        self.files.get(&inode).map(|content| &**content)
    }

    /// The names in a directory.
    pub fn list(&self, directory: &Path) -> Vec<String> {
        let own = self.names.keys().filter(|path| path.parent() == Some(directory));
        own.filter_map(|path| Some(path.file_name()?.to_string_lossy().into_owned())).collect()
    }

    /// All files with their paths.
    pub fn files(&self) -> impl Iterator<Item = (&Path, Inode)> {
        self.names.iter().filter_map(|(path, node)| match node {
            Node::File(inode) => Some((path.as_path(), *inode)),
            Node::Directory => None,
        })
    }

    /// Returns an inode number that no file has.
    pub fn unused_inode(&self) -> Inode {
        let named = self.files().map(|(_, inode)| inode);
        named.chain(self.files.keys().copied()).max().map_or(1, |inode| inode + 1)
    }
}
