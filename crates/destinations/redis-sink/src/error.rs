//! The sink's errors. All are retried, because the server's administrator can remove their causes
//! without access to Highwater.

use highwater_connector::text::row_data;
use highwater_connector::{ConnectorError, ErrorKind};
use highwater_sink_task::ErrorCodes;

pub(crate) type Result<T, E = ConnectorError> = std::result::Result<T, E>;

const KEPT: &str = "the keys that were written; the other changes wait in the trail";

pub(crate) const CODES: ErrorCodes =
    ErrorCodes::new("REDIS_INTERRUPTED", "REDIS_POSITION_LOST", KEPT);
pub(crate) const REJECTED: &str = "REDIS_REJECTED";
pub(crate) const ACCESS_DENIED: &str = "REDIS_ACCESS_DENIED";
pub(crate) const MEMORY_FULL: &str = "REDIS_MEMORY_FULL";
const SERVER_UNSUITABLE: &str = "REDIS_SERVER_UNSUITABLE";

fn retried(code: &'static str, what: impl Into<String>, remedy: &str) -> ConnectorError {
    let error = ConnectorError::again(code, ErrorKind::Sink, what).keeping(KEPT);
    ConnectorError { remedy: remedy.into(), ..error }
}

/// Returns the error for a connection that failed or timed out.
pub(crate) fn connection_failed(address: &str, cause: &str) -> ConnectorError {
    let remedy = "check that the server is running, and that the URL begins with rediss:// \
                  exactly if its port uses TLS";
    let what = format!("the connection to Redis at {address} failed: {cause}");
    ConnectorError { remedy: remedy.into(), ..CODES.interrupted(what) }
}

pub(crate) fn login_rejected() -> ConnectorError {
    let remedy = "correct the destination's password, and the user in its URL";
    retried(ACCESS_DENIED, "Redis rejected the login", remedy)
}

pub(crate) fn missing_database(number: u32) -> ConnectorError {
    let what = format!("the server has no database {number}");
    retried(SERVER_UNSUITABLE, what, "correct the number at the end of the URL")
}

pub(crate) fn cluster() -> ConnectorError {
    let what = "the server runs in cluster mode, in which one transaction cannot write the keys \
                of different slots, and one connection cannot search all keys";
    retried(SERVER_UNSUITABLE, what, "use a server without cluster mode")
}

pub(crate) fn not_primary(role: &str) -> ConnectorError {
    let what = format!("the server is a {role}, which accepts no writes");
    retried(SERVER_UNSUITABLE, what, "use the address of the primary")
}

pub(crate) fn evicts_all_keys(policy: &str) -> ConnectorError {
    let what = format!(
        "the server's maxmemory-policy is {policy}, which can silently evict rows and the copy's \
         checkpoint"
    );
    let remedy = "set maxmemory-policy to noeviction or volatile-lru; with volatile-lru, the rows \
                  of a destination with expire can still be evicted";
    retried(SERVER_UNSUITABLE, what, remedy)
}

/// Converts an error reply, such as `OOM command not allowed`, from its first word and the rest.
pub(crate) fn from_reply(code: &str, details: &str) -> ConnectorError {
    // The reply to an unknown command repeats its arguments, and others can name a row's key.
    let reply = format!("{code} {}", row_data(details));
    match code {
        "NOAUTH" | "WRONGPASS" => login_rejected(),
        "NOPERM" => retried(
            ACCESS_DENIED,
            format!("the Redis user lacks a permission: {reply}"),
            "grant the commands and keys that highwater explain REDIS_ACCESS_DENIED lists",
        ),
        "OOM" => retried(
            MEMORY_FULL,
            "Redis has reached its maxmemory, and rejects all writes",
            "raise maxmemory or delete other keys; the sink then continues by itself",
        ),
        "READONLY" | "MASTERDOWN" => not_primary("replica"),
        "MOVED" | "ASK" | "CROSSSLOT" | "CLUSTERDOWN" => cluster(),
        _ => CODES.interrupted(format!("Redis rejected a command: {reply}")),
    }
}

#[cfg(test)]
mod tests {
    use highwater_connector::text::hide_row_data;

    use super::*;

    #[test]
    fn the_arguments_of_an_unknown_command_are_row_data() {
        let error = from_reply("ERR", "unknown command 'MSET', with args beginning with: 'secret'");
        assert!(error.what.contains("secret"), "{error}");
        assert!(!hide_row_data(&error.what).contains("secret"), "{error}");
    }
}
