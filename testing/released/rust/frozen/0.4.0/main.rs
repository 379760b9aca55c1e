//! Highwater with one more destination.

use highwater_example_destination::JsonKind;

fn main() -> std::process::ExitCode {
    highwater::run(&highwater::Registry::new(highwater::plugins).with_destination(JsonKind))
}
