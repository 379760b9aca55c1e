//! Connections to PostgreSQL and MySQL, which their sources, the SQL sink and `highwater verify` share.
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
pub mod mysql;
pub mod postgres;
mod url;

pub use address::Address;
pub use url::DatabaseUrl;
