//! The destination that keeps an index of OpenSearch or Elasticsearch for each table.
//!
//! `highwater_keyed_sink` decides what is written. This crate has the protocol, and uses only the APIs
//! that both servers share.
//!
//! | Module | Holds |
//! |---|---|
//! | `kind` | the URLs, the settings and the plan's checks |
//! | `store` | the operations of a keyed store |
//! | `claim` | the state document, and the aliases that fence an earlier task |
//! | `indexes` | the creation, replacement and removal of indexes |
//! | `definition`, `mapping` | the decisions about an index's settings and fields |
//! | `ingest` | the effects of the user's ingest pipelines |
//! | `bulk`, `read` | the writing and reading of documents |
//!
//! ```
//! use highwater_opensearch::OpenSearchKind;
//! use highwater_keyed_sink::kind::StoreKind;
//!
//! assert_eq!(OpenSearchKind::PROFILE.schemes[0].start, "opensearch:https://");
//! ```

mod bulk;
mod claim;
mod definition;
mod indexes;
mod ingest;
mod kind;
mod mapping;
mod read;
mod store;

pub use self::kind::OpenSearchKind;
pub use self::store::OpenSearchStore;

type Result<T, E = highwater_connector::ConnectorError> = std::result::Result<T, E>;
