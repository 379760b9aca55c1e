//! Kafka Connect's and Debezium's transforms and predicates, with their original names and options.
//!
//! A [`Chain`] is the ordered list of transforms in a connector's configuration, each with an
//! optional predicate. Each transform is one file in `builtin` or `debezium`. Where the original
//! would silently corrupt a value, Highwater's does not (`docs/reference/transforms.md` lists the
//! cases).
//!
//! ```
//! use highwater_transforms::{Chain, Record};
//!
//! let config = [
//!     ("transforms", "route"),
//!     ("transforms.route.type", "org.apache.kafka.connect.transforms.RegexRouter"),
//!     ("transforms.route.regex", "shop\\.(.*)"),
//!     ("transforms.route.replacement", "$1"),
//! ];
//! let config = config.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
//! let chain = Chain::new(&config).map_err(|problems| format!("{problems:?}"))?;
//! let record = chain.apply(Record::new("shop.orders")).map_err(|error| error.to_string())?;
//! assert_eq!(record.map(|record| record.topic), Some("orders".into()));
//! # Ok::<(), String>(())
//! ```

#![forbid(unsafe_code)]

mod builtin;
mod catalog;
mod chain;
mod debezium;
mod effect;
mod field_path;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod number;
mod options;
mod pattern;
mod predicate;
mod record;
mod record_part;
mod rewrite;
mod stray_keys;
mod transform;

pub use catalog::{TRANSFORMS, new_transform, transform_keys};
pub use chain::{Chain, TransformError};
pub use effect::Shape;
pub use predicate::{PREDICATES, Predicate, predicate_keys};
pub use record::Record;
pub use transform::{Applied, Transform};
