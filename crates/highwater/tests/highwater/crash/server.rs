//! The real binary, restarted on the same port after every crash.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};

use crate::power_loss::Disk;

/// The kind of crash.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum End {
    /// `kill -9`: the page cache survives.
    Killed,
    /// A power loss: unsynced data is lost.
    PowerLost,
}

const CONFIG: &str = "[log]\ncompaction_interval_ms = 100\nretention_interval_ms = 200\n";

/// The disk and the port that a server keeps across restarts.
pub struct Home {
    pub disk: Disk,
    end: End,
    port: u16,
}

/// A server; killed when dropped.
pub struct Server(Child);

impl Home {
    pub fn new(end: End) -> Self {
        let home = Self { disk: Disk::new(), end, port: free_port() };
        fs::write(home.beside("highwater.toml"), CONFIG).unwrap();
        home
    }

    pub fn kafka(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    pub fn data_dir(&self) -> PathBuf {
        self.disk.root().join("data")
    }

    fn beside(&self, name: &str) -> PathBuf {
        self.disk.root().with_file_name(name)
    }

    /// Returns the standard error output of all server runs.
    pub fn log(&self) -> String {
        fs::read_to_string(self.beside("errors")).unwrap()
    }

    fn spawn(&self) -> Child {
        let mut command = Command::new(env!("CARGO_BIN_EXE_highwater"));
        let errors = fs::File::options().create(true).append(true).open(self.beside("errors"));
        command
            .args(["server", "--http-listen", "127.0.0.1:0", "--kafka-listen", &self.kafka()])
            .arg("--config")
            .arg(self.beside("highwater.toml"))
            .arg("--data-dir")
            .arg(self.data_dir())
            .env("HIGHWATER_LOG", "info")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(errors.unwrap());
        if self.end == End::PowerLost {
            self.disk.attach(&mut command);
        }
        command.spawn().unwrap()
    }

    /// Starts the server and waits until it serves clients.
    pub fn start(&self) -> Server {
        let mut child = self.spawn();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map_while(Result::ok);
        if !lines.any(|line| line.starts_with("Kafka clients")) {
            let status = child.wait().unwrap();
            panic!("no start after a crash, {status}:\n{}", self.log());
        }
        Server(child)
    }

    /// Starts the server and crashes it after the given time, whether or not startup has finished.
    pub fn start_in_vain(&self, after: std::time::Duration) {
        let child = self.spawn();
        std::thread::sleep(after);
        self.end(Server(child));
    }

    pub fn end(&self, mut server: Server) {
        server.0.kill().unwrap();
        server.0.wait().unwrap();
        if self.end == End::PowerLost {
            self.disk.lose_power();
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Returns a free port outside the ephemeral range. On an ephemeral port, a client could connect to
/// itself while the server is down.
fn free_port() -> u16 {
    static GIVEN: AtomicU16 = AtomicU16::new(0);
    let first = 19_000 + u16::try_from(std::process::id() % 900).unwrap();
    let mut ports = std::iter::from_fn(|| Some(first + GIVEN.fetch_add(1, Ordering::Relaxed)));
    ports.find(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok()).unwrap()
}
