//! The file that names the state log in use. It is replaced atomically.

use std::path::{Path, PathBuf};

use crate::codec::{Reader, put_u32, put_u64};
use crate::error::{AtPath, Error, Result};
use crate::format::manifest::{Manifest, NEXT_STATE};
use crate::format::{checksum, correction};
use crate::fs::{self, Fs, OpenMode};

/// The file's name in the directory of state logs.
pub(super) const NAME: &str = "CURRENT";
/// The name of the file that overrides `CURRENT` during a [switch](super::switch).
pub(super) const NEXT: &str = "NEXT";
/// The name of the copy of `CURRENT` inside the state log that it names.
const COPY: &str = ".current";

// The layout: magic (8), format (4), zeros (4), store id (16), number (8), first number (8), bytes
// (8), CRC (4).
const MAGIC: [u8; 8] = *b"TETRASTA";
const FORMAT: u32 = 1;
pub(super) const LENGTH: usize = 60;

/// The state log in use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Current {
    /// Its number, which is the name of its directory.
    pub(crate) number: u64,
    /// The number of the first state log since values were last lost; 1 if none ever were.
    pub(crate) first: u64,
    /// Its size in bytes when it was created.
    pub(crate) bytes: u64,
}

impl Current {
    /// Reads the file of the store with this id. `None` if it is missing or damaged, or came from
    /// another store.
    pub(crate) fn read(
        file_system: &dyn Fs,
        directory: &Path,
        store_id: [u8; 16],
    ) -> Result<Option<Self>> {
        let found = Self::read_file(file_system, &directory.join(NAME), store_id)?;
        Ok(found.map(|(current, _)| current))
    }

    /// Determines which state log is in use, even if `CURRENT` is damaged or missing. The flag is
    /// false if the file must be rewritten. Returns `None` if the state log cannot be determined.
    pub(crate) fn find(
        file_system: &dyn Fs,
        directory: &Path,
        store_id: [u8; 16],
    ) -> Result<Option<(Self, bool)>> {
        let next = directory.join(NEXT);
        if file_system.kind(&next).at(&next)?.is_some()
            && Manifest::read(file_system, directory.parent().unwrap_or(directory))?
                .is_some_and(|manifest| manifest.incompatible & NEXT_STATE != 0)
        {
            return Self::read_file(file_system, &next, store_id);
        }
        if let Some(found) = Self::read_file(file_system, &directory.join(NAME), store_id)? {
            return Ok(Some(found));
        }
        // Every state log that was ever in use has a copy of `CURRENT`. A higher-numbered one
        // without a copy is ambiguous: it may be the newest, or the remains of an interrupted
        // replacement.
        let Some(newest) = numbers(file_system, directory)?.into_iter().max() else {
            return Ok(None);
        };
        let copy = own_directory(directory, newest).join(COPY);
        let found = Self::read_file(file_system, &copy, store_id)?;
        Ok(found.filter(|(copy, _)| copy.number == newest).map(|(copy, _)| (copy, false)))
    }

    /// Reads a file in the format of `CURRENT`. A single damaged byte is corrected in memory, and
    /// the flag is then false.
    fn read_file(
        file_system: &dyn Fs,
        path: &Path,
        store_id: [u8; 16],
    ) -> Result<Option<(Self, bool)>> {
        if file_system.kind(path).at(path)?.is_none() {
            return Ok(None);
        }
        let file = file_system.open(path, OpenMode::Read).at(path)?;
        let mut bytes = [0; LENGTH];
        match fs::read_exact_at(&*file, &mut bytes, 0) {
            Err(error) if fs::is_unreadable(&error) => return Ok(None),
            Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => return Ok(None),
            read => read.at(path)?,
        }
        if let Some((format, found_id, current)) = Self::decode(&bytes) {
            if format != FORMAT {
                let reason = format!(
                    "is of format {format}; this version reads format {FORMAT}: open the store with a newer version"
                );
                return Err(Error::format(path, reason));
            }
            return Ok((found_id == store_id).then_some((current, true)));
        }
        let ways = correction::correct_bytes(&bytes);
        let mut decoded = ways.iter().filter_map(|bytes| Self::decode(bytes));
        let own = decoded.find(|(format, id, _)| (*format, *id) == (FORMAT, store_id));
        Ok(own.map(|(_, _, current)| (current, false)))
    }

    /// Decodes the bytes of an intact file.
    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        Self::decode(bytes).filter(|(format, ..)| *format == FORMAT).map(|(.., current)| current)
    }

    fn decode(bytes: &[u8]) -> Option<(u32, [u8; 16], Self)> {
        let (fields, crc) = bytes.split_last_chunk::<4>()?;
        if checksum::plain(fields) != u32::from_le_bytes(*crc) {
            return None;
        }
        let mut reader = Reader::new(fields.strip_prefix(&MAGIC)?);
        let format = reader.u32()?;
        reader.u32()?;
        let store_id = reader.array()?;
        let current = Self { number: reader.u64()?, first: reader.u64()?, bytes: reader.u64()? };
        Some((format, store_id, current))
    }

    pub(crate) fn encode(&self, store_id: [u8; 16]) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(LENGTH);
        bytes.extend_from_slice(&MAGIC);
        put_u32(&mut bytes, FORMAT);
        put_u32(&mut bytes, 0);
        bytes.extend_from_slice(&store_id);
        for number in [self.number, self.first, self.bytes] {
            put_u64(&mut bytes, number);
        }
        let crc = checksum::plain(&bytes);
        put_u32(&mut bytes, crc);
        bytes
    }

    /// Replaces the file of the store with this id, and then the copy of it in the state log.
    pub(crate) fn write(
        &self,
        file_system: &dyn Fs,
        directory: &Path,
        store_id: [u8; 16],
    ) -> Result<()> {
        let (path, bytes) = (directory.join(NAME), self.encode(store_id));
        fs::replace(file_system, &path, &bytes).at(&path)?;
        // Nothing depends on the copy while the file is there, so it need not be durable.
        let copy = own_directory(directory, self.number).join(COPY);
        let _ = file_system.open(&copy, OpenMode::Create).and_then(|file| file.write_at(&bytes, 0));
        Ok(())
    }

    /// Whether the file and its copy are there and intact, and name this state log.
    pub(super) fn is_noted(
        self,
        file_system: &dyn Fs,
        directory: &Path,
        store_id: [u8; 16],
    ) -> Result<bool> {
        let found = Self::read_file(file_system, &directory.join(NAME), store_id)?;
        Ok(found == Some((self, true)) && Self::is_outdated(file_system, directory, self.number))
    }

    /// Whether the state log `number` was once in use and lost nothing, so that it can be removed
    /// after its replacement.
    pub(super) fn is_outdated(file_system: &dyn Fs, directory: &Path, number: u64) -> bool {
        matches!(file_system.kind(&own_directory(directory, number).join(COPY)), Ok(Some(_)))
    }

    /// Protects a state log with lost values from removal by the next replacement.
    pub(super) fn keep(file_system: &dyn Fs, directory: &Path, number: u64) {
        let _ = file_system.remove(&own_directory(directory, number).join(COPY));
    }

    /// Whether `CURRENT` exists, intact or not.
    pub(super) fn exists(file_system: &dyn Fs, directory: &Path) -> Result<bool> {
        let path = directory.join(NAME);
        Ok(file_system.kind(&path).at(&path)?.is_some())
    }
}

/// The directory of the state log with a number, in the directory of state logs.
pub(super) fn own_directory(directory: &Path, number: u64) -> PathBuf {
    directory.join(format!("{number:010}"))
}

/// The numbers of all state logs that have a directory.
pub(super) fn numbers(file_system: &dyn Fs, directory: &Path) -> Result<Vec<u64>> {
    if file_system.kind(directory).at(directory)?.is_none() {
        return Ok(Vec::new());
    }
    let names = file_system.list(directory).at(directory)?;
    Ok(names.iter().filter_map(|name| name.parse().ok()).collect())
}
