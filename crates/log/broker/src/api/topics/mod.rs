//! Handlers for topics and configurations.
//!
//! Dependency rule: this module must not import the other handler modules in `api`.

pub(super) mod alter_configs;
mod broker_settings;
mod config_source;
pub(super) mod create_partitions;
pub(super) mod create_topics;
pub(super) mod creation;
pub(super) mod delete_topics;
pub(super) mod describe_configs;
pub(super) mod incremental_alter_configs;
pub(super) mod internal_topic;
