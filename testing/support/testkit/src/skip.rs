//! Reports a test that cannot run on this machine.

use std::io::Write as _;

/// Reports that the calling test returns without testing anything (rule T7).
///
/// Rust's harness has no way to skip a test at run time, so `testing/suite/skips.py` reads this line and corrects the
/// totals. Call it on the test's own thread, which has the test's name.
///
/// # Panics
/// Under plain `cargo test`, which would count the test as passed.
pub fn skip(reason: &str) {
    assert!(std::env::var_os("HW_COUNTS_SKIPS").is_some(), "this test cannot run here: {reason}");
    let thread = std::thread::current();
    let line = format!("\nSKIPPED {}: {reason}\n", thread.name().unwrap_or("unnamed"));
    // The harness captures `eprintln!`, and discards the output of a test that passes.
    std::io::stderr().write_all(line.as_bytes()).expect("standard error is open");
}
