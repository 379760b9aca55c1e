//! A Meilisearch or OpenSearch server, run by `testing/support/servers/search.sh`.

use std::process::Command;

use crate::dialog::Dialog;
use crate::{http, skip};

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../servers/search.sh");

/// A running server without logins. It stops when the value is dropped or the test process ends.
pub struct SearchServer {
    /// Its port on 127.0.0.1.
    pub port: u16,
    _holder: Dialog,
}

impl SearchServer {
    /// Starts `meilisearch` or `opensearch`. Reports a skipped test if it cannot be installed.
    pub fn start(engine: &str) -> Option<Self> {
        let fetched = Command::new(SCRIPT).args(["fetch", engine]).output();
        if !fetched.expect("search.sh runs").status.success() {
            skip(&format!("{engine} is not installed; it needs micromamba"));
            return None;
        }

        let mut holder = Dialog::start(Command::new(SCRIPT).args(["hold", engine]));
        let line = holder.line();
        let (port, _folder) = line.split_once(' ').expect("a port and a folder");
        Some(Self { port: port.parse().expect("a port"), _holder: holder })
    }

    /// Sends a request, and returns the body of its response, whatever the status.
    pub fn call(&self, method: &str, path: &str, body: &str) -> String {
        let address = format!("127.0.0.1:{}", self.port);
        let response = http::send(&address, method, path, body).expect("the server answers");
        http::body(&response).to_owned()
    }
}
