//! Several workers in one group, and the configuration topic that they share.

mod changes;
mod group_races;
mod workers;
