//! Runs every entry on its corpus and on seeded mutations of it. `FUZZ_SEED` selects the mutations
//! (default: `HW_SEED`), and `FUZZ_SECONDS` sets their total duration (default: 10).

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "tests")]

use std::path::PathBuf;
use std::time::Duration;

use highwater_fuzz::trial::{Memory, Trial};
use highwater_fuzz::{corpus, entries};
use highwater_testkit::{number, seed};
use peak_alloc::PeakAlloc;

#[global_allocator]
static ALLOCATOR: PeakAlloc = PeakAlloc;

const MEMORY: Memory = Memory {
    reset: || {
        ALLOCATOR.reset_peak_usage();
        ALLOCATOR.current_usage()
    },
    peak: || ALLOCATOR.peak_usage(),
};

/// Returns an entry's base memory allowance, which covers fixed-size buffers that are allocated for
/// any input.
fn room(name: &str) -> usize {
    match name {
        // An LZ4 frame declares its block size, up to 4 MiB, and the decoder holds two blocks.
        "compression" | "record-batches" | "kafka-frames" => 24 << 20,
        // The size limit applies to each regular expression of a list separately.
        "include-list" | "postgres-config" | "subject-rules" | "server-settings"
        | "transform-chain" => 64 << 20,
        // Deflate expands data up to a thousandfold, and a decoded column or member is larger than
        // its encoding.
        "mysql-binlog" | "mysql-json" => 32 << 20,
        // A value is allocated for each node of the schema, and a short text can define many nodes.
        "avro" | "iceberg-manifest" => 32 << 20,
        _ => 1 << 20,
    }
}

/// This is a single test so that nothing else in the process allocates while memory is measured.
#[test]
fn no_input_panics_or_exceeds_the_limits() {
    a_fault_is_seen();
    let seed = number("FUZZ_SEED").unwrap_or_else(seed);
    let time = Duration::from_secs(number("FUZZ_SECONDS").unwrap_or(10));
    println!("FUZZ_SEED={seed}");
    let entries = entries();
    let share = time / u32::try_from(entries.len()).unwrap();
    let mut faults = Vec::new();
    for entry in entries {
        let failures = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("fuzz");
        let trial = Trial { entry, memory: MEMORY, room: room(entry.name), failures };
        let inputs = match corpus::read(entry.name) {
            Ok(inputs) => inputs,
            Err(error) => {
                faults.push(format!("{}: no corpus: {error}", entry.name));
                continue;
            }
        };
        for (path, input) in &inputs {
            faults.extend(trial.run(input).err().map(|fault| format!("{path}: {fault}")));
        }
        let inputs: Vec<_> = inputs.into_iter().map(|(_, input)| input).collect();
        match trial.mutate(seed, &inputs, share) {
            Ok(runs) => println!("{}: {} inputs, {runs} mutations", entry.name, inputs.len()),
            Err(fault) => faults.push(fault),
        }
    }
    assert!(faults.is_empty(), "FUZZ_SEED={seed}\n{}", faults.join("\n"));
}

/// Determinism makes a failure reproducible from its seed.
#[test]
fn same_seed_gives_the_same_mutations() {
    use highwater_fuzz::mutator::Mutator;
    let corpus = vec![b"a seed that is long enough".to_vec(), vec![0; 9]];
    let inputs = |seed| {
        let mut chance = Mutator::new(seed);
        (0..100).map(|_| chance.mutated(&corpus)).collect::<Vec<_>>()
    };
    assert_eq!(inputs(1), inputs(1));
    assert_ne!(inputs(1), inputs(2));
}

/// Checks that the harness detects a panic and an excessive allocation, and reports where it saved
/// the input.
fn a_fault_is_seen() {
    use highwater_fuzz::Entry;
    let folder = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("fuzz-of-itself");
    let trial = |run| Trial {
        entry: Entry { name: "itself", run },
        memory: MEMORY,
        room: 8 << 20,
        failures: folder.clone(),
    };
    // Suppress the output of the expected panic.
    let hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(|_| {}));
    let fault = trial(|input| assert!(input.len() < 3)).run(b"four").unwrap_err();
    std::panic::set_hook(hook);
    assert!(fault.contains("panicked") && fault.contains("itself-"), "{fault}");
    let fault = trial(|_| drop(std::hint::black_box(vec![1_u8; 64 << 20]))).run(b"").unwrap_err();
    assert!(fault.contains("bytes, "), "{fault}");
    assert!(trial(|_| {}).run(b"").is_ok());
    std::fs::remove_dir_all(folder).unwrap();
}
