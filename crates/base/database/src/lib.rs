//! Connections to PostgreSQL and MySQL, and their quoting rules, which the sources, the SQL sink and
//! `highwater verify` share.
//!
//! ```
//! use highwater_database::{Address, ConnectionSettings, DatabaseUrl};
//!
//! let url = DatabaseUrl::parse("jdbc:postgresql://db/shop?user=app&sslmode=require")?;
//! let settings = ConnectionSettings::for_server(&url)?;
//! let Address::Postgres(login) = Address::of(&settings)? else { unreachable!() };
//! assert_eq!((login.port, login.database.as_str()), (5432, "shop"));
//! # Ok::<(), String>(())
//! ```

mod address;
pub mod conversion;
mod engine;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod iam;
mod keeper;
pub mod mysql;
pub mod postgres;
mod resolve;
mod reuse;
mod service;
mod session;
mod settings;
mod text;
mod url;

pub use address::Address;
pub use engine::{Engine, standard_literal};
pub use iam::{IAM_KEYS, IAM_REMEDY, IamLogin, IamNeeds, IamPolicy, set_iam_policy};
pub use keeper::{Keepable, SessionKeeper, SessionLease, delays_shutdown, has_room, is_alive};
pub use mysql::several::join_statements;
pub use postgres::fallback::{LoginFailure, log_in};
pub use postgres::pooler::Pooler;
pub use postgres::session_settings::{
    FORMAT_SETTINGS, SERVER_DEPENDENT_SETTINGS, SessionSettings, startup_settings,
};
pub use postgres::shutdown::{is_shutting_down, watch_shutdown};
pub use reuse::reusing_sessions;
pub use service::{Service, TakesEffect};
pub use session::{Cause, Error, ReadOnlySession, WritableSession};
pub use settings::ConnectionSettings;
pub use text::{Fields, TextRows, texts};
pub use url::{DatabaseUrl, unwrapped_url, url_scheme};
