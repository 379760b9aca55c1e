//! The life cycle of connectors and tasks, and the topics and source resources that they own.

mod holds;
mod lives;
mod panics;
mod several_tasks;
mod side_topics;
mod table_topics;
