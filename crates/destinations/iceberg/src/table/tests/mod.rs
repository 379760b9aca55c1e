//! Tests of the writer on tables in a temporary folder.

mod commits;
mod lake;
mod maintenance;
mod model;
mod partitions;
mod readers;
mod repartition;
mod rows;
