//! Documents that join the rows of several tables, kept current in a keyed store.
//!
//! `highwater_table_sink::keyed` writes the rows into a disposable local file. Each change marks the
//! documents that it can alter, and a commit sends those to the store. The source is never queried for a
//! change. `internals/documents.md` explains why the result equals the join after any crash.
//!
//! | Job | Module |
//! |---|---|
//! | The setting | `specification` |
//! | The files of a server, and one file | `folder`, `file` |
//! | Links, marks and documents | `join` |
//! | The task, and the target | `sink` |
//! | The checks of a plan, and the connector | `plan` |
//! | A webhook as the target | `webhook` |
//!
//! ```
//! use highwater_documents::Specification;
//!
//! let json = r#"{"shop.orders": {"lines": {"many": "shop.lines", "by": ["order_id"]}}}"#;
//! assert!(Specification::parse(json)?.is_only_nested("shop.lines"));
//! # Ok::<(), String>(())
//! ```

mod file;
mod folder;
mod join;
mod plan;
mod sink;
mod specification;
mod webhook;

pub use self::folder::{Files, Folder};
pub use self::join::can_join;
pub use self::plan::Documents;
pub use self::sink::{followed_specification, task};
pub use self::specification::{
    Cardinality, KEY, MAX_DEPTH, MAX_DOCUMENT_BYTES, MAX_MEMBERS, Member, SETTING, Specification,
};
pub use self::webhook::{DocumentWebhooks, WebhookKind, WebhookStore};

type Result<T, E = highwater_connector::ConnectorError> = std::result::Result<T, E>;
