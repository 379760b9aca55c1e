//! The real binary, restarted on the same port after every crash.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use highwater_testkit::power_loss::Disk;
use highwater_testkit::{HighwaterServer, free_port};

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

    fn command(&self) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_highwater-under-test"));
        command.arg("server").env("HIGHWATER_LOG", "warn").stdin(Stdio::null());
        let errors = fs::File::options().create(true).append(true).open(self.beside("errors"));
        command
            .args(["--http-listen", "127.0.0.1:0", "--kafka-listen", &self.kafka()])
            .arg("--config")
            .arg(self.beside("highwater.toml"))
            .arg("--data-dir")
            .arg(self.data_dir())
            .env("HIGHWATER_LOG", "info")
            .stderr(errors.unwrap());
        if self.end == End::PowerLost {
            self.disk.attach(&mut command);
        }
        command
    }

    /// Starts the server and waits until it serves clients.
    pub fn start(&self) -> HighwaterServer {
        let started = HighwaterServer::try_start(self.command());
        started.unwrap_or_else(|problem| {
            panic!(
                "after a crash, {problem}
{}",
                self.log()
            )
        })
    }

    /// Starts the server and crashes it after the given time, whether or not startup has finished.
    pub fn start_in_vain(&self, after: std::time::Duration) {
        let server = HighwaterServer::spawn(self.command());
        std::thread::sleep(after);
        self.end(server);
    }

    pub fn end(&self, server: HighwaterServer) {
        server.kill();
        if self.end == End::PowerLost {
            self.disk.lose_power();
        }
    }
}
