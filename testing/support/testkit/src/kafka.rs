//! A node of Apache Kafka, run by `testing/support/servers/kafka/kafka.sh`.

use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;

/// A running node. It stops when the value is dropped or the test process ends, however it ends.
pub struct KafkaNode {
    /// The address for clients.
    pub address: SocketAddr,
    /// The folder with the node's data, certificates and client settings.
    pub dir: PathBuf,
    /// Stops the node when its standard input closes.
    _holder: Child,
}

impl KafkaNode {
    /// Starts a node with options of `kafka.sh`, for a test that stops it or needs its own settings.
    pub fn start(options: &[&str]) -> Self {
        let mut command = Self::script();
        command.arg("hold").args(options).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut holder = command.spawn().expect("kafka.sh runs");
        let mut line = String::new();
        let output = holder.stdout.take().expect("the output is piped");
        BufReader::new(output).read_line(&mut line).expect("kafka.sh prints a line");
        let (address, dir) = line.trim().split_once(' ').expect("Apache Kafka starts");
        Self { address: address.parse().expect("an address"), dir: dir.into(), _holder: holder }
    }

    /// Returns the node that all tests of this program share. They must use distinct topics and groups.
    pub fn shared() -> &'static Self {
        static NODE: LazyLock<KafkaNode> = LazyLock::new(|| KafkaNode::start(&[]));
        &NODE
    }

    /// Returns a command that runs `kafka.sh`.
    pub fn script() -> Command {
        Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../servers/kafka/kafka.sh"))
    }

    /// Runs `pause`, `kill` or `resume` on the node and waits for it.
    pub fn control(&self, action: &str) {
        run(Self::script().arg(action).arg(&self.dir));
    }

    /// Runs one of Kafka's tools against the node's plaintext listener. The first argument names the tool.
    pub fn tool(&self, arguments: &[&str]) {
        let internal =
            std::fs::read_to_string(self.dir.join("internal")).expect("the node's address");
        run(Self::script()
            .arg("tool")
            .args(arguments)
            .args(["--bootstrap-server", internal.trim()]));
    }

    /// Returns the path of a file in the node's folder.
    pub fn file(&self, name: &str) -> String {
        self.dir.join(name).display().to_string()
    }
}

fn run(command: &mut Command) {
    let status = command.stdout(Stdio::null()).status().expect("kafka.sh runs");
    assert!(status.success(), "{command:?} failed");
}
