//! The properties of MySQL's JDBC driver that stand for the connector's own keys.

use highwater_cdc::debezium::driver::{Alias, TIMEOUT, millis, same};
use highwater_connector::KeyType;

/// The values of `driver.sslMode`, in the spelling of `database.ssl.mode`.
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
