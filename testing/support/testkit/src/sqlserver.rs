//! The simulated SQL Server of `testing/simulators/sqlserver`.

use std::process::Command;
use std::sync::LazyLock;

use crate::dialog::Dialog;

/// A running simulator. It stops when the value is dropped or the test process ends.
pub struct SqlServerDouble {
    /// Its port on 127.0.0.1.
    pub port: u16,
    _process: Dialog,
}

impl SqlServerDouble {
    /// The password of the administrator, `sa`.
    pub const PASSWORD: &str = "Double-password-1";

    /// Starts a simulator, for a test that sets switches of the whole server.
    pub fn start() -> Self {
        let mut command = Command::new("python3");
        command.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../.."));
        command.args(["-B", "-m", "testing.simulators.sqlserver.serve", "--hold"]);
        let mut process = Dialog::start(&mut command);
        Self { port: process.line().parse().expect("a port"), _process: process }
    }

    /// Returns the simulator that all tests of this program share. Each must use its own database.
    pub fn shared() -> &'static Self {
        static SERVER: LazyLock<SqlServerDouble> = LazyLock::new(SqlServerDouble::start);
        &SERVER
    }
}
