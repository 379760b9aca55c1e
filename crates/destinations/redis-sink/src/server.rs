//! The server's role, limits and eviction policy.
//!
//! Managed services often forbid `CONFIG`, and an ACL can forbid `INFO`. Neither is required.

use std::collections::HashMap;

use redis::{InfoDict, Value};

use crate::connection::Connection;
use crate::error::{self, Result};

/// The default of `proto-max-bulk-len`.
const DEFAULT_VALUE_LIMIT: usize = 512 << 20;

/// Fails for a node of a cluster, a replica and a Sentinel. Without `HELLO`, the first write fails instead.
pub(crate) async fn require_primary(connection: &mut Connection) -> Result<()> {
    let hello: Option<HashMap<String, Value>> =
        connection.query_if_allowed(redis::cmd("HELLO").arg(2)).await?;
    let hello = hello.unwrap_or_default();

    match (text_of(&hello, "mode"), text_of(&hello, "role")) {
        (Some(b"cluster"), _) => Err(error::cluster()),
        (Some(b"sentinel"), _) => Err(error::not_primary("Sentinel")),
        (_, Some(b"replica")) => Err(error::not_primary("replica")),
        _ => Ok(()),
    }
}

fn text_of<'a>(reply: &'a HashMap<String, Value>, field: &str) -> Option<&'a [u8]> {
    match reply.get(field)? {
        Value::BulkString(text) => Some(text),
        _ => None,
    }
}

/// The keys that the server may evict when its memory is full.
pub(crate) enum Eviction {
    /// None, or only those with an expiry.
    OnlyExpiring,
    /// Any key, under this policy.
    AllKeys(String),
    /// The user may not read the policy.
    Unknown,
}

pub(crate) async fn eviction(connection: &mut Connection) -> Result<Eviction> {
    let policy = match info(connection, "memory", "maxmemory_policy").await? {
        Some(policy) => Some(policy),
        None => config(connection, "maxmemory-policy").await?,
    };
    Ok(match policy {
        Some(policy) if policy.starts_with("allkeys-") => Eviction::AllKeys(policy),
        Some(_) => Eviction::OnlyExpiring,
        None => Eviction::Unknown,
    })
}

/// Returns the id that the server's process chose at its start, if the user may read it.
pub(crate) async fn run_id(connection: &mut Connection) -> Result<Option<String>> {
    info(connection, "server", "run_id").await
}

/// The greatest length of a key or a value, with the setting that causes it.
pub(crate) struct ValueLimit {
    pub(crate) bytes: usize,
    pub(crate) setting: &'static str,
}

/// The server closes the connection at a value above `proto-max-bulk-len`, and never has room for one
/// above `maxmemory`.
pub(crate) async fn value_limit(connection: &mut Connection) -> Result<ValueLimit> {
    const PROTOCOL: &str = "proto-max-bulk-len";
    const MEMORY: &str = "maxmemory";

    let protocol = config(connection, PROTOCOL).await?.and_then(|bytes| bytes.parse().ok());
    let protocol = protocol.unwrap_or(DEFAULT_VALUE_LIMIT);
    let memory = info(connection, "memory", MEMORY).await?.and_then(|bytes| bytes.parse().ok());
    Ok(match memory {
        // Zero means that there is no limit.
        Some(bytes) if (1..protocol).contains(&bytes) => ValueLimit { bytes, setting: MEMORY },
        _ => ValueLimit { bytes: protocol, setting: PROTOCOL },
    })
}

async fn info(connection: &mut Connection, section: &str, field: &str) -> Result<Option<String>> {
    let fields: Option<InfoDict> =
        connection.query_if_allowed(redis::cmd("INFO").arg(section)).await?;
    Ok(fields.and_then(|fields| fields.get(field)))
}

async fn config(connection: &mut Connection, name: &str) -> Result<Option<String>> {
    let values: Option<HashMap<String, String>> =
        connection.query_if_allowed(redis::cmd("CONFIG").arg("GET").arg(name)).await?;
    Ok(values.and_then(|mut values| values.remove(name)))
}
