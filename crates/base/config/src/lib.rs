//! Kafka Connect-style configuration: flat string maps, validated against definitions that also
//! serve as reference documentation. Each connector, converter and transform defines its own keys.
//!
//! ```
//! use highwater_config::{ConfigDef, ConfigKey, Importance, KeyType};
//!
//! let port = KeyType::Int { min: 1, max: 65_535 };
//! let key = ConfigKey::new("port", port, Some("5432"), Importance::High, "Where it listens.");
//! let definition = ConfigDef::new(vec![key]);
//! let given = [("prot".to_owned(), "5433".to_owned())].into();
//! let problems = definition.parse(&given, &[]).unwrap_err();
//! assert_eq!(problems[0].message, "is not known; did you mean port?");
//! ```

#![forbid(unsafe_code)]

mod config;
pub mod files;
mod suggestion;
mod url_password;
pub mod yaml;

pub use config::{Config, ConfigDef, ConfigKey, Importance, KeyType, Problem, patterns};
pub use suggestion::nearest;
pub use url_password::{
    is_connection_string, mask_connection_string, mask_url_passwords, url_passwords,
};

/// Builds an array of [`ConfigKey`]s from rows of the form `"name": type, default, importance;`.
/// The name may also be a constant. A row's doc comment becomes the documentation that users see.
#[macro_export]
macro_rules! keys {
    ($(
        $(#[doc = $doc:literal])+
        $($name:literal)? $($constant:ident)?: $key_type:expr, $default:expr, $importance:expr;
    )*) => {
        [$($crate::ConfigKey::new(
            $($name)? $($constant)?, $key_type, $default, $importance,
            concat!($($doc),+).trim_ascii_start(),
        )),*]
    };
}
