//! Tests of `begin=snapshot`, shards and typed values.

mod shards;
mod snapshots;
mod typed_values;
