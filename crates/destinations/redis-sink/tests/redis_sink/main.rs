//! The destinations' conformance suite and the fence, on Redis or on the Valkey that `VALKEY_RELEASE` names.

// suite: server
// suite: part=crashes only=at_every_call full
// suite: part=valkey needs=micromamba env=VALKEY_RELEASE=9.1 repeat full

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod conformance;
mod fence;

use std::collections::BTreeMap;

use highwater_connector::{ConfigDef, ConfigKey, Importance, KeyType};
use highwater_keyed_sink::kind::{Access, StoreKind};
use highwater_redis_sink::{RedisKind, RedisStore};
use highwater_testkit::RedisServer;
use redis::{Cmd, FromRedisValue};

/// Returns the store of a new task of one connector.
fn store_in(server: &RedisServer) -> RedisStore {
    store_of("copy", server)
}

fn store_of(connector: &str, server: &RedisServer) -> RedisStore {
    let values = BTreeMap::from([("name".to_owned(), connector.to_owned())]);
    let name = ConfigKey::new("name", KeyType::String, None, Importance::Low, "");
    let config = ConfigDef::new(RedisKind::PROFILE.keys.to_vec()).parse(&values, &[name]).unwrap();
    let access = Access {
        host: "127.0.0.1".to_owned(),
        port: server.port,
        path: String::new(),
        user: None,
        password: None,
        tls: None,
    };
    RedisKind::open(&config, access).unwrap()
}

/// Runs a command as another program.
fn call<T: FromRedisValue>(server: &RedisServer, command: &Cmd) -> T {
    let client = redis::Client::open(("127.0.0.1", server.port)).unwrap();
    command.query(&mut client.get_connection().unwrap()).unwrap()
}
