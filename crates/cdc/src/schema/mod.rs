//! Table schemas and the schema topic.

pub mod topic;
