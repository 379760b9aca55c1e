//! Checks that each quirk is visible in the rows when enabled alone, and absent otherwise.

mod control;
mod instance;
mod lobs;
mod rows;
mod simulated;
mod tables;
