//! Tests that compare the generated reference pages with the code.

mod dashboard;
mod metrics_reference;
mod reference;
mod reference_commands;
mod reference_example;
