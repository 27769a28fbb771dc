//! Builds the string definitions of a rewritten segment. Entity names can be personal data, so an
//! entity whose events are all purged gets a placeholder instead of its name.

use hashbrown::{HashMap, HashSet};

use super::rewrite::RemovalPlan;
use crate::error::Result;
use crate::format::checksum::Checksum;
use crate::format::events::FrameParts;
use crate::format::frame::put_definition;
use crate::index::{is_placeholder, name_hash, placeholder};
use crate::segment::Segment;

/// Maximum number of strings to deduplicate across the source segments. Further strings may be
/// defined more than once.
const KNOWN_MAX: usize = 1 << 16;

/// The strings defined in the new file so far, and the entity names that it may contain.
#[derive(Debug)]
pub(super) struct Names {
    store_id: [u8; 16],
    checksum: Checksum,
    /// Hashes of the entities that keep their names, because events of them remain.
    named: HashSet<[u64; 2]>,
    /// Names of entities for which one of the segments has only a placeholder.
    found: HashMap<[u64; 2], String>,
    /// Maps the current source's references to new ones, for entities here and for other strings in
    /// `strings`.
    entities: HashMap<u32, u32>,
    strings: HashMap<u32, u32>,
    /// The current source's references to entities whose names this rewrite removes.
    unnamed: HashSet<u32>,
    /// New references, by the hash of their text.
    known: HashMap<[u64; 2], u32>,
}

impl Names {
    pub(super) fn new(checksum: Checksum, sources: &[RemovalPlan]) -> Result<Self> {
        let store_id = sources.first().map_or([0; 16], |one| one.index.segment().header.store_id);
        let (mut named, mut nameless) = (HashSet::new(), HashSet::new());
        for source in sources {
            source.index.each_history(|name, _, locals, _| {
                let hash = name_hash(store_id, name);
                if is_placeholder(name) {
                    nameless.insert(hash);
                } else if locals.iter().any(|local| !source.removed.contains(*local)) {
                    named.insert(hash);
                }
                Ok(())
            })?;
        }
        let mut found = HashMap::new();
        nameless.retain(|hash| named.contains(hash));
        for source in sources.iter().filter(|_| !nameless.is_empty()) {
            source.index.each_history(|name, _, _, _| {
                let hash = name_hash(store_id, name);
                if nameless.contains(&hash) && !is_placeholder(name) {
                    found.insert(hash, String::from_utf8_lossy(name).into_owned());
                }
                Ok(())
            })?;
        }
        let (entities, strings, known) = (HashMap::new(), HashMap::new(), HashMap::new());
        Ok(Self {
            store_id,
            checksum,
            named,
            found,
            entities,
            strings,
            unnamed: HashSet::new(),
            known,
        })
    }

    /// Starts the next source segment. References are only valid within one segment.
    pub(super) fn next_segment(&mut self) {
        self.entities.clear();
        self.strings.clear();
        self.unnamed.clear();
    }

    /// Whether [`Names::entity`] has replaced the name with this old reference.
    pub(super) fn has_lost_name(&self, reference: u32) -> bool {
        self.unnamed.contains(&reference)
    }

    /// The new reference to an entity's name, or to its placeholder. `frame` is the offset of the frame
    /// that gets the definition.
    pub(super) fn entity(
        &mut self,
        segment: &Segment,
        reference: u32,
        definitions: &mut Vec<u8>,
        frame: u64,
    ) -> Result<u32> {
        if let Some(known) = self.entities.get(&reference) {
            return Ok(*known);
        }
        let name = segment.string(reference)?;
        let hash = name_hash(self.store_id, name.as_bytes());
        let own = if !self.named.contains(&hash) {
            self.unnamed.extend((!is_placeholder(name.as_bytes())).then_some(reference));
            placeholder(self.store_id, &name)
        } else if is_placeholder(name.as_bytes()) {
            self.found.get(&hash).cloned().unwrap_or_else(|| name.into_owned())
        } else {
            name.into_owned()
        };
        let defined = self.define(&own, definitions, frame);
        self.entities.insert(reference, defined);
        Ok(defined)
    }

    /// The new reference to another string.
    pub(super) fn string(
        &mut self,
        segment: &Segment,
        reference: u32,
        definitions: &mut Vec<u8>,
        frame: u64,
    ) -> Result<u32> {
        if reference == 0 {
            return Ok(0);
        }
        if let Some(known) = self.strings.get(&reference) {
            return Ok(*known);
        }
        let defined = self.define(&segment.string(reference)?, definitions, frame);
        self.strings.insert(reference, defined);
        Ok(defined)
    }

    fn define(&mut self, text: &str, definitions: &mut Vec<u8>, frame: u64) -> u32 {
        let hash = name_hash(self.store_id, text.as_bytes());
        // A placeholder for a name has the hash of that name.
        let is_plain = !is_placeholder(text.as_bytes());
        if let Some(known) = self.known.get(&hash).filter(|_| is_plain) {
            return *known;
        }
        let offset = frame + FrameParts::next_definition(definitions, self.checksum.mac_len());
        put_definition(definitions, text, &self.checksum, offset);
        if is_plain && self.known.len() < KNOWN_MAX {
            self.known.insert(hash, offset as u32);
        }
        offset as u32
    }
}
