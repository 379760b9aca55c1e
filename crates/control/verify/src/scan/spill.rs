//! Keeps the keys and row hashes of one table in temporary files, so that they can be matched in parts.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Seek as _, Write as _};

use crate::Error;
use crate::form::digest;
use crate::pair::Key;
use crate::read::Hashes;
use crate::report::temp_file_error;
use crate::streamed_target::HashedRow;

/// Number of temporary files. Only the keys of one file are loaded at a time.
const PARTS: usize = 256;

/// The rows of both sides, divided by the hash of their keys.
pub(super) struct Spill {
    parts: Vec<Option<BufWriter<File>>>,
    /// The first failure of a write. The callbacks that add rows cannot return it.
    failure: Option<io::Error>,
}

impl Spill {
    pub(super) fn new() -> Self {
        Self { parts: (0..PARTS).map(|_| None).collect(), failure: None }
    }

    /// Adds a row. `side` is 0 for the source, and 1 for the target.
    pub(super) fn add(&mut self, side: usize, row: &HashedRow) {
        if self.failure.is_none() {
            self.failure = self.write(side, row).err();
        }
    }

    fn write(&mut self, side: usize, row: &HashedRow) -> io::Result<()> {
        let file = match &mut self.parts[digest(&row.key) as usize % PARTS] {
            Some(file) => file,
            empty => empty.insert(BufWriter::new(tempfile::tempfile()?)),
        };
        serde_json::to_writer(&mut *file, &(side, digest(&row.digests), &row.key))?;
        file.write_all(b"\n")
    }

    /// Returns the keys that differ in the next parts, as soon as there are `wanted` of them.
    /// Returns `None` after the last part.
    pub(super) fn differing(&mut self, wanted: usize) -> Result<Option<[Hashes; 2]>, Error> {
        if let Some(error) = &self.failure {
            return Err(temp_file_error(error));
        }
        if self.parts.is_empty() {
            return Ok(None);
        }

        let mut differing = <[Hashes; 2]>::default();
        while differing.iter().all(|side| side.sums.len() < wanted)
            && let Some(part) = self.parts.pop()
        {
            let Some(file) = part else { continue };
            let sides = read(file).map_err(|error| temp_file_error(&error))?;
            for (side, found) in differing.iter_mut().enumerate() {
                let own = &sides[side].sums;
                let other = &sides[1 - side].sums;
                let unmatched = own.iter().filter(|(key, sum)| other.get(*key) != Some(sum));
                found.sums.extend(unmatched.map(|(key, sum)| (key.clone(), *sum)));
                found.rows = found.sums.len() as u64;
            }
        }
        Ok(Some(differing))
    }
}

fn read(file: BufWriter<File>) -> io::Result<[Hashes; 2]> {
    let mut file = file.into_inner()?;
    file.rewind()?;
    let mut sides = <[Hashes; 2]>::default();
    for line in BufReader::new(file).lines() {
        let (side, hash, key): (usize, u64, Key) = serde_json::from_str(&line?)?;
        let sum = sides[side].sums.entry(key).or_default();
        *sum = sum.wrapping_add(hash);
    }
    Ok(sides)
}
