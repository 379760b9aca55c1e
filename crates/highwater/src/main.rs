//! The `highwater` binary, with the built-in connectors.

use std::process::ExitCode;

// Records are allocated on one thread and freed on another, which is slow with the system allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    highwater::main(highwater::plugins)
}
