//! Helpers that run the real binary as a separate process.

pub mod cluster;
pub mod http;
pub mod https;
pub mod waiting;

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Output, Stdio};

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

/// A running server, with the addresses from its banner. Killed when dropped.
pub struct Server {
    pub child: Child,
    pub kafka: String,
    pub url: String,
}

impl Server {
    pub fn of(mut command: Command) -> Self {
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let mut fact = |label: &str| loop {
            let line = lines.next().expect("the server says where it is").unwrap();
            if let Some(value) = line.strip_prefix(label) {
                break value.trim().to_owned();
            }
        };
        let (kafka, url) = (fact("Kafka clients"), fact("REST and streams"));
        Self { child, kafka, url }
    }

    /// Runs a command against this server.
    pub fn run(&self, arguments: &[&str]) -> Output {
        let mut command = highwater(arguments);
        command.env("HIGHWATER_URL", &self.url).env("HIGHWATER_BOOTSTRAP", &self.kafka);
        command.output().unwrap()
    }

    /// Sends SIGKILL and waits for the process.
    pub fn kill(mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
