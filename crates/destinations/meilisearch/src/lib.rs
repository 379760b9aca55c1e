//! The destination that keeps a Meilisearch index for each table.
//!
//! `highwater_keyed_sink` decides what is written. This crate has the protocol.
//!
//! | Module | Holds |
//! |---|---|
//! | `kind` | the URLs, the settings and the plan's checks |
//! | `store` | the operations of a keyed store |
//! | `tasks` | the server's queue, through which every change goes |
//! | `claim`, `late_writes` | the state document, and the defence against an earlier task |
//! | `indexes` | the creation, replacement and removal of indexes |
//! | `document` | the members that Highwater adds to a document |
//! | `write`, `read` | the writing and reading of documents |
//!
//! ```
//! use highwater_meilisearch::MeilisearchKind;
//! use highwater_keyed_sink::kind::StoreKind;
//!
//! assert_eq!(MeilisearchKind::PROFILE.schemes[0].start, "meilisearch:https://");
//! ```

mod claim;
mod document;
mod indexes;
mod kind;
mod late_writes;
mod read;
mod store;
mod tasks;
mod write;

pub use self::kind::MeilisearchKind;
pub use self::store::MeilisearchStore;

type Result<T, E = highwater_connector::ConnectorError> = std::result::Result<T, E>;
