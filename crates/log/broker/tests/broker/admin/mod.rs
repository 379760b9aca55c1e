//! Requests that describe or change the cluster, its topics and their settings.

mod configs;
mod log_dirs;
mod metadata;
mod topics;
