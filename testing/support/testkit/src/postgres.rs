//! A PostgreSQL server, run by `testing/support/servers/postgres.sh`.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{LazyLock, OnceLock};

use tokio::task::JoinHandle;
use tokio_postgres::{Client, NoTls};

use crate::skip;

/// A running server with logical decoding on. It stops when the value is dropped or the test process ends.
///
/// The superuser is `postgres`, with the password `secret`.
pub struct PostgresServer {
    /// Its port on 127.0.0.1.
    pub port: u16,
    /// The folder with its Unix socket. The data directory is `data` in it.
    pub dir: String,
    /// The folder of its programs.
    programs: String,
    /// Stops the server when its standard input closes.
    _holder: Child,
}

impl PostgresServer {
    /// Starts a server for a test that stops it or needs its own settings.
    pub fn start() -> Self {
        Self::hold(&mut script())
    }

    /// Returns the server that all tests of this program share. Each must use its own [`Self::database`].
    pub fn shared() -> &'static Self {
        static SERVER: LazyLock<PostgresServer> = LazyLock::new(PostgresServer::start);
        &SERVER
    }

    /// Starts a server of this major release. If none is installed, reports the test as skipped.
    pub fn of_release(release: u32) -> Option<Self> {
        let found =
            script().args(["find", &release.to_string()]).output().expect("postgres.sh runs");
        let programs = String::from_utf8_lossy(&found.stdout);
        if !found.status.success() {
            skip(&not_installed(release));
            return None;
        }
        Some(Self::hold(script().env("PG_BIN", programs.trim())))
    }

    /// Returns the PostgreSQL 18 that all tests of this program share. If none is installed, reports the test as skipped.
    pub fn shared_18() -> Option<&'static Self> {
        static SERVER: OnceLock<Option<PostgresServer>> = OnceLock::new();
        let server = SERVER.get_or_init(|| Self::of_release(18)).as_ref();
        if server.is_none() {
            skip(&not_installed(18));
        }
        server
    }

    /// Starts a server whose `lc_monetary` is this locale. If it cannot be compiled, reports the test as skipped.
    pub fn with_locale(locale: &str) -> Option<Self> {
        let server = Self::hold(script().env("PG_LOCALE", locale));
        if !std::path::Path::new(&server.dir).join("locales/LOADED").exists() {
            skip(&format!("localedef cannot compile {locale}; install the package locales"));
            return None;
        }
        Some(server)
    }

    fn hold(script: &mut Command) -> Self {
        script.arg("hold").stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut holder = script.spawn().expect("postgres.sh runs");
        let mut line = String::new();
        let output = holder.stdout.take().expect("the output is piped");
        BufReader::new(output).read_line(&mut line).expect("postgres.sh prints a line");
        let mut fields = line.split_whitespace();
        let mut next = || fields.next().expect("PostgreSQL starts").to_owned();
        Self {
            port: next().parse().expect("a port"),
            dir: next(),
            programs: next(),
            _holder: holder,
        }
    }

    /// Runs a command of `postgres.sh`, such as `pause`, `resume` or `reload`, and waits for it.
    pub fn command(&self, command: &str) {
        run(&self.programs, [command, &self.dir, &self.port.to_string()]);
    }

    /// Stops the server. `mode` is `smart`, `fast`, `immediate` or `kill`.
    pub fn halt(&self, mode: &str) {
        run(&self.programs, ["halt", &self.dir, mode]);
    }

    /// Stops the server in the background, because an orderly shutdown waits for its clients.
    pub fn halting(&self, mode: &'static str) -> JoinHandle<()> {
        let (dir, programs) = (self.dir.clone(), self.programs.clone());
        tokio::task::spawn_blocking(move || run(&programs, ["halt", &dir, mode]))
    }

    /// Starts a standby and returns its port.
    pub fn follow(&self) -> u16 {
        let output = script()
            .env("PG_BIN", &self.programs)
            .args(["follow", &self.dir, &self.port.to_string()])
            .output();
        let output = output.expect("postgres.sh runs").stdout;
        String::from_utf8_lossy(&output).trim().parse().expect("the standby's port")
    }

    /// Writes a file in the data directory.
    pub fn put(&self, name: &str, content: &str) {
        let child = script().args(["put", &self.dir, name]).stdin(Stdio::piped()).spawn();
        let mut child = child.expect("postgres.sh runs");
        let input = child.stdin.take();
        input
            .expect("the input is piped")
            .write_all(content.as_bytes())
            .expect("postgres.sh reads");
        assert!(child.wait().expect("postgres.sh ends").success(), "{name} was not written");
    }

    /// Connects to a database as the superuser.
    pub async fn client(&self, database: &str) -> Client {
        Self::client_at(self.port, database).await
    }

    /// Connects as the superuser to the server on a port, such as a standby.
    pub async fn client_at(port: u16, database: &str) -> Client {
        let config =
            format!("host=127.0.0.1 port={port} user=postgres password=secret dbname={database}");
        let connected = tokio_postgres::connect(&config, NoTls).await;
        let (client, connection) = connected.expect("PostgreSQL accepts the connection");
        tokio::spawn(connection);
        client
    }

    /// Creates an empty database, and returns its name and a connection to it.
    pub async fn database(&self) -> (String, Client) {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let name = format!("db{}", NEXT.fetch_add(1, Ordering::Relaxed));
        let create = format!("CREATE DATABASE {name} TEMPLATE template0");
        self.client("postgres").await.batch_execute(&create).await.expect("a new database");
        let client = self.client(&name).await;
        (name, client)
    }
}

fn script() -> Command {
    Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../servers/postgres.sh"))
}

fn run(programs: &str, arguments: [&str; 3]) {
    let status =
        script().env("PG_BIN", programs).args(arguments).status().expect("postgres.sh runs");
    assert!(status.success(), "postgres.sh {arguments:?} failed");
}

fn not_installed(release: u32) -> String {
    let command = format!("testing/support/servers/postgres.sh fetch {release}");
    format!("PostgreSQL {release} is not installed; `{command}` installs it with micromamba")
}
