//! Documents that join the rows of several tables, kept current in a keyed store.
//!
//! `highwater_keyed_sink::keyed` writes the rows into a disposable local file. Each change marks the
//! documents that it can alter, and a commit sends those to the store. The source is never queried for a
//! change. `internals/documents.md` explains why the result equals the join after any crash.
//!
//! | Job | Module |
//! |---|---|
//! | The setting | `setting` |
//! | The files of a server, and one file | `folder`, `file` |
//! | Links, marks and documents | `join` |
//! | Ids from which keys can be recovered | `key_ids` |
//! | The task, and the target | `sink` |
//! | The checks of a plan, and the connector | `plan` |
//! | A webhook as the target | `webhook` |
//!
//! ```
//! use highwater_connector::Config;
//! use highwater_documents::{SETTING, read_outline};
//!
//! let json = r#"{"shop.orders": {"lines": {"many": "shop.lines", "by": ["order_id"]}}}"#;
//! let outline = read_outline(&Config::default().with(SETTING, json)).ok().flatten();
//! assert!(outline.is_some_and(|it| it.is_only_nested("shop.lines")));
//! ```

mod file;
mod folder;
mod join;
mod key_ids;
mod plan;
mod setting;
mod sink;
mod webhook;

pub use self::folder::{Files, Folder};
pub use self::plan::Documents;
pub use self::setting::{KEY, MAX_DOCUMENT_BYTES, SETTING, read_outline};
pub use self::sink::task;
pub use self::webhook::{DocumentWebhooks, WebhookKind, WebhookStore};

type Result<T, E = highwater_connector::ConnectorError> = std::result::Result<T, E>;
