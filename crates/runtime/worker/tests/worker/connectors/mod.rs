//! The life cycle of connectors and tasks, and the topics and source resources that they own.

mod holds;
mod life_cycle;
mod panics;
mod several_tasks;
mod side_topics;
mod table_topics;
