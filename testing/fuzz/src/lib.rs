//! All fuzz entries of the workspace (rule T5). `cargo test -p highwater-fuzz` runs the corpus and
//! seeded mutations of it on the stable toolchain. `make fuzz` runs cargo-fuzz, whose coverage
//! guidance finds what random mutation misses.
//!
//! An entry is a plain function in its parser's crate, listed in that crate's `fuzz::ENTRIES`. Its
//! corpus is the directory of the same name under `corpus`. Inputs that once failed are added
//! there.

pub mod corpus;
pub mod mutator;
pub mod trial;

/// A fuzz target that accepts arbitrary bytes. A panic is a bug.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    /// The name of the entry and of its corpus directory.
    pub name: &'static str,
    /// The function that runs the parser on an input.
    pub run: fn(&[u8]),
}

/// Returns the fuzz entries of all library crates.
pub fn entries() -> Vec<Entry> {
    [
        highwater_protocol::fuzz::ENTRIES,
        highwater_storage::fuzz::ENTRIES,
        highwater_access::fuzz::ENTRIES,
        highwater_connector::fuzz::ENTRIES,
        highwater_connect_data::fuzz::ENTRIES,
        highwater_database::fuzz::ENTRIES,
        highwater_http_sink::fuzz::ENTRIES,
        highwater_iceberg::fuzz::ENTRIES,
        highwater_kafka_client::fuzz::ENTRIES,
        highwater_mysql::fuzz::ENTRIES,
        highwater_oracle::fuzz::ENTRIES,
        highwater_pipeline::fuzz::ENTRIES,
        highwater_postgres::fuzz::ENTRIES,
        highwater_servicenow::fuzz::ENTRIES,
        highwater_transforms::fuzz::ENTRIES,
        highwater_worker::fuzz::ENTRIES,
        highwater_streams::fuzz::ENTRIES,
    ]
    .iter()
    .flat_map(|entries| entries.iter())
    .map(|(name, run)| Entry { name, run: *run })
    .collect()
}
