//! The file source and the file sink, in which each line is a record.
//!
//! Both use the class names, configuration keys and offsets of Kafka Connect's file connectors, so
//! a migrated connector resumes where it stopped. Files are opened only inside the folders that the
//! server's operator allows ([`AllowedPaths`](highwater_connector::AllowedPaths)).

#![forbid(unsafe_code)]

mod error;
mod lines;
mod move_plan;
mod reader;
mod sink;
mod source;
mod source_task;
mod writer;

pub use sink::FileSinkConnector;
pub use source::FileSourceConnector;
