//! Connections to PostgreSQL and MySQL, and their quoting rules, which the sources, the SQL sink and
//! `highwater verify` share.
//!
//! ```
//! use highwater_database::{Address, DatabaseUrl};
//!
//! let url = DatabaseUrl::parse("jdbc:postgresql://db/shop?user=app&sslmode=require")?;
//! let Address::Postgres(login) = Address::of(&url, &|_| None)? else { unreachable!() };
//! assert_eq!((login.port, login.database.as_str()), (5432, "shop"));
//! # Ok::<(), String>(())
//! ```

mod address;
mod engine;
pub mod mysql;
pub mod postgres;
mod session;
mod text;
mod url;

pub use address::Address;
pub use engine::{Engine, standard_literal};
pub use session::{Cause, Error, ReadOnlySession, WritableSession};
pub use text::{Fields, TextRows, texts};
pub use url::DatabaseUrl;
