//! Maps properties of PostgreSQL's JDBC driver to the equivalent configuration keys of this
//! connector.

use highwater_cdc::debezium::driver::{Alias, TIMEOUT, same, seconds};
use highwater_connector::KeyType;

const SSL_MODES: &[&str] =
    &["", "disable", "allow", "prefer", "require", "verify-ca", "verify-full"];

const fn file(name: &'static str, target: &'static str, documentation: &'static str) -> Alias {
    Alias { name, key_type: KeyType::Path, target, translate: same, documentation }
}

pub(super) const ALIASES: &[Alias] = &[
    Alias {
        name: "driver.sslmode",
        key_type: KeyType::Choice(SSL_MODES),
        target: "database.sslmode",
        translate: same,
        documentation: "The JDBC driver's name of database.sslmode.",
    },
    file(
        "driver.sslrootcert",
        "database.sslrootcert",
        "The JDBC driver's name of database.sslrootcert.",
    ),
    file("driver.sslcert", "database.sslcert", "The JDBC driver's name of database.sslcert."),
    file("driver.sslkey", "database.sslkey", "The JDBC driver's name of database.sslkey."),
    Alias {
        name: "driver.connectTimeout",
        key_type: TIMEOUT,
        target: "database.connect.timeout.ms",
        translate: seconds,
        documentation: "Sets database.connect.timeout.ms, in seconds. 0: that key applies.",
    },
    Alias {
        name: "driver.socketTimeout",
        key_type: TIMEOUT,
        target: "database.answer.timeout.ms",
        translate: seconds,
        documentation: "Sets database.answer.timeout.ms, in seconds. 0: that key applies.",
    },
];
