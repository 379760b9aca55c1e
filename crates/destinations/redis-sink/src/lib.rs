//! Keeps a copy of tables in Redis or Valkey, or invalidates an application's keys.
//!
//! The crate has only the protocol and its settings. `highwater_keyed_sink` applies the records,
//! and supplies the connector, the plan and `verify`.
//!
//! | Module | Holds |
//! |---|---|
//! | `kind` | the URL schemes, the console's form and the plan's checks |
//! | `settings` | the mode, the key templates and the expiry |
//! | `store` | `mode: copy` |
//! | `bookkeeping` | the sink's own keys, and the transactions that fence an earlier task |
//! | `ownership` | the keys that each sink may write and remove |
//! | `cache` | `mode: invalidate` |
//! | `connection` | the socket, the login and the timeouts |
//! | `server` | the server's role, limits and eviction policy |
//! | `scan` | the search for keys |
//!
//! ```
//! use highwater_redis_sink::RedisKind;
//! use highwater_keyed_sink::kind::StoreKind;
//!
//! assert_eq!(RedisKind::PROFILE.name, "redis");
//! ```

mod bookkeeping;
mod cache;
mod connection;
mod error;
mod kind;
mod ownership;
mod scan;
mod server;
mod settings;
mod store;

pub use kind::RedisKind;
pub use store::RedisStore;
