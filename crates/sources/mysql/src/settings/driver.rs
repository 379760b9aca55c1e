//! Translates MySQL JDBC driver properties, such as `driver.sslMode`, to the equivalent connector
//! settings.

use highwater_cdc::debezium::driver::{Alias, TIMEOUT, millis, same};
use highwater_connector::KeyType;

/// The accepted values of the JDBC property `driver.sslMode`, spelled as for `database.ssl.mode`.
const SSL_MODES: &[&str] = &[
    "",
    "disabled",
    "preferred",
    "required",
    "verify_ca",
    "verify_identity",
    "disable",
    "trust",
    "verify-ca",
    "verify-full",
];

pub(super) const ALIASES: &[Alias] = &[
    Alias {
        name: "driver.sslMode",
        key_type: KeyType::Choice(SSL_MODES),
        target: "database.ssl.mode",
        translate: same,
        documentation: "The JDBC driver's name of database.ssl.mode.",
    },
    Alias {
        name: "driver.connectTimeout",
        key_type: TIMEOUT,
        target: "connect.timeout.ms",
        translate: millis,
        documentation: "The JDBC driver's name of connect.timeout.ms. 0: that key applies.",
    },
    Alias {
        name: "driver.socketTimeout",
        key_type: TIMEOUT,
        target: "database.answer.timeout.ms",
        translate: millis,
        documentation: "The JDBC driver's name of database.answer.timeout.ms. 0: that key applies.",
    },
];
