//! Helpers that run the real binary as a separate process.

pub mod cluster;
pub mod https;

use std::ops::{Deref, DerefMut};
use std::process::{Command, Output, Stdio};

use highwater_testkit::HighwaterServer;

pub fn highwater(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_highwater"));
    command.args(arguments).env("HIGHWATER_LOG", "warn").stdin(Stdio::null());
    command
}

/// Returns a command's standard output followed by its standard error.
pub fn text(output: &Output) -> String {
    let both = [output.stdout.as_slice(), &output.stderr].concat();
    String::from_utf8_lossy(&both).into_owned()
}

/// A running Highwater server. This wrapper type lets each test module add its own methods.
pub struct Server(HighwaterServer);

impl Server {
    pub fn of(command: Command) -> Self {
        Self(HighwaterServer::start(command))
    }

    /// Sends SIGTERM, waits for the process and returns its exit code.
    pub fn stop(self) -> Option<i32> {
        self.0.stop()
    }

    /// Sends SIGKILL and waits for the process.
    pub fn kill(self) {
        self.0.kill();
    }
}

impl Deref for Server {
    type Target = HighwaterServer;

    fn deref(&self) -> &HighwaterServer {
        &self.0
    }
}

impl DerefMut for Server {
    fn deref_mut(&mut self) -> &mut HighwaterServer {
        &mut self.0
    }
}
