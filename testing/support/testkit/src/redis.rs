//! A Redis or Valkey server, run by `testing/support/servers/redis.sh`.

use std::process::Command;

use crate::dialog::Dialog;
use crate::free_port;

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../servers/redis.sh");

/// A running server. It stops when the value is dropped or the test process ends.
pub struct RedisServer {
    /// Its port on 127.0.0.1.
    pub port: u16,
    holder: Dialog,
}

impl RedisServer {
    /// Starts the Valkey release that `VALKEY_RELEASE` names, or else Redis.
    pub fn start(options: &[&str]) -> Self {
        let port = free_port();
        let mut holder =
            Dialog::start(Command::new(SCRIPT).arg("hold").arg(port.to_string()).args(options));
        holder.line();
        Self { port, holder }
    }

    /// Kills the server, and starts it with the data of its last `SAVE`.
    pub fn crash(&mut self) {
        for command in ["kill", "start"] {
            self.holder.say(command);
            self.holder.line();
        }
    }
}
