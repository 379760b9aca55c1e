//! Runs an entry on inputs and reports the input on which it fails.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::Entry;
use crate::mutator::Mutator;

/// Time limit for a single input.
const LONGEST: Duration = Duration::from_secs(5);

/// Hooks that measure memory through the test program's allocator. Nothing else may run in the
/// process meanwhile.
#[derive(Clone, Copy, Debug)]
pub struct Memory {
    /// Resets the peak and returns the current usage in bytes.
    pub reset: fn() -> usize,
    /// Returns the peak usage since the last reset, in bytes.
    pub peak: fn() -> usize,
}

impl Memory {
    /// No-op hooks for when memory cannot be measured.
    pub const UNKNOWN: Self = Self { reset: || 0, peak: || 0 };
}

/// A fuzz entry and the limits that it must stay within.
#[derive(Clone, Debug)]
pub struct Trial {
    /// The entry under test.
    pub entry: Entry,
    /// The hooks that measure memory.
    pub memory: Memory,
    /// Memory allowed for any input, in bytes. Each byte of input adds [`PER_BYTE`] to the
    /// allowance.
    pub room: usize,
    /// The directory in which failing inputs are saved.
    pub failures: PathBuf,
}

/// Memory allowed per byte of input. A decoded message is larger than its encoding: a one-byte
/// string takes 24 bytes plus its allocation.
pub const PER_BYTE: usize = 256;

impl Trial {
    /// Runs the entry on one input.
    ///
    /// # Errors
    /// Fails on a panic or an exceeded memory or time limit. The message names the file in which
    /// the input was saved.
    pub fn run(&self, input: &[u8]) -> Result<(), String> {
        let before = (self.memory.reset)();
        let began = Instant::now();
        let outcome = catch_unwind(AssertUnwindSafe(|| (self.entry.run)(input)));
        let taken = (self.memory.peak)().saturating_sub(before);
        let allowed = self.room + PER_BYTE * input.len();
        if outcome.is_err() {
            Err(self.failed(input, "it panicked"))
        } else if taken > allowed {
            Err(self.failed(input, &format!("it took {taken} bytes, {allowed} are allowed")))
        } else if began.elapsed() > LONGEST {
            Err(self.failed(input, &format!("it took {:?}", began.elapsed())))
        } else {
            Ok(())
        }
    }

    /// Runs mutations of the corpus for the duration `time`, and returns the number of runs.
    ///
    /// # Errors
    /// Fails in the same cases as [`run`](Self::run).
    pub fn mutate(&self, seed: u64, corpus: &[Vec<u8>], time: Duration) -> Result<u64, String> {
        let mut chance = Mutator::new(seed);
        let until = Instant::now() + time;
        let mut runs = 0;
        while Instant::now() < until {
            self.run(&chance.mutated(corpus))?;
            runs += 1;
        }
        Ok(runs)
    }

    fn failed(&self, input: &[u8], what: &str) -> String {
        let name = self.entry.name;
        match write(&self.failures, name, input) {
            Ok(path) => format!(
                "{name}: {what} on {} bytes, written to {}; mend it and put the file under \
                 testing/fuzz/corpus/{name}",
                input.len(),
                path.display()
            ),
            Err(error) => format!("{name}: {what} on {input:?}, which cannot be written: {error}"),
        }
    }
}

fn write(folder: &Path, name: &str, input: &[u8]) -> std::io::Result<PathBuf> {
    std::fs::create_dir_all(folder)?;
    let path = folder.join(format!("{name}-{:016x}", hash(input)));
    std::fs::write(&path, input)?;
    Ok(path)
}

/// Returns the FNV-1a hash of an input, for use in its file name.
fn hash(input: &[u8]) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    input.iter().fold(0xcbf2_9ce4_8422_2325, step)
}
