//! A MariaDB or MySQL server, run by `testing/support/servers/mysql.sh`, and sessions of its client program.

use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{LazyLock, Mutex};

use crate::dialog::Dialog;

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../servers/mysql.sh");

/// Returns the folder of MariaDB's server plugins, or `None` if they cannot be obtained.
pub fn mariadb_plugins() -> Option<String> {
    let output = Command::new(SCRIPT).arg("plugins").output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// A running server with the binary log on. It stops when the value is dropped or the test process ends.
pub struct Server {
    /// Its port on 127.0.0.1.
    pub port: String,
    /// The folder with its files.
    pub dir: String,
    /// Whether it is MariaDB.
    pub is_mariadb: bool,
    client: String,
    holder: Mutex<Dialog>,
}

impl Server {
    /// Starts a server of this MySQL release, or MariaDB if `release` is empty.
    pub fn of(release: &str, options: &[&str]) -> Self {
        let mut holder = Dialog::start(
            Command::new(SCRIPT).env("MYSQL_RELEASE", release).arg("hold").args(options),
        );
        let fields: Vec<_> = holder.line().split(' ').map(str::to_owned).collect();
        let [port, dir, client] = fields.try_into().expect("a port, a folder and a program");
        Self { port, dir, client, is_mariadb: release.is_empty(), holder: holder.into() }
    }

    /// Starts the MySQL release that `MYSQL_RELEASE` names, or else MariaDB.
    pub fn start(options: &[&str]) -> Self {
        Self::of(&std::env::var("MYSQL_RELEASE").unwrap_or_default(), options)
    }

    /// Returns a server for tests that change nothing global, with or without names in its table maps.
    pub fn shared(has_names: bool) -> &'static Self {
        static FULL: LazyLock<Server> = LazyLock::new(|| Server::start(&[]));
        // These are the servers' own defaults.
        static MINIMAL: LazyLock<Server> =
            LazyLock::new(|| match std::env::var("MYSQL_RELEASE").as_deref() {
                Ok("") | Err(_) => Server::start(&["--binlog-row-metadata=NO_LOG"]),
                Ok(_) => Server::start(&[
                    "--binlog-row-metadata=MINIMAL",
                    "--gtid-mode=OFF",
                    "--enforce-gtid-consistency=OFF",
                ]),
            });
        if has_names { &FULL } else { &MINIMAL }
    }

    /// Sends the command `kill` or `start` to the script that holds the server.
    pub fn command(&self, command: &str) {
        let mut holder = self.holder.lock().expect("no command has failed");
        holder.say(command);
        holder.line();
    }

    /// Opens a session of root in a database.
    pub fn session(&self, database: &str) -> Session {
        let options = "--no-defaults -uroot -h127.0.0.1 --batch --raw --skip-column-names --unbuffered --force --comments \
                       --default-character-set=utf8mb4 --max-allowed-packet=1G";
        let command = format!("exec {} {options} -P{} {database} 2>&1", self.client, self.port);
        Session {
            dialog: Dialog::start(Command::new("sh").args(["-c", &command])),
            database: database.to_owned(),
        }
    }

    /// Creates a database, and opens a session in it.
    pub fn database(&self) -> Session {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let (name, mut session) =
            (format!("db{}", NEXT.fetch_add(1, Ordering::Relaxed)), self.session(""));
        session.run(&format!("CREATE DATABASE {name}; USE {name}"));
        session.database = name;
        session
    }
}

/// A session of the client program.
pub struct Session {
    dialog: Dialog,
    /// The session's default database.
    pub database: String,
}

impl Session {
    /// Runs statements, and returns the lines of their results and errors.
    pub fn attempt(&mut self, sql: &str) -> Vec<String> {
        self.dialog.say(&format!("{sql};\nSELECT '-- done';"));
        std::iter::repeat_with(|| self.dialog.line()).take_while(|line| line != "-- done").collect()
    }

    /// Runs statements that must succeed, and returns the lines of their results.
    #[track_caller]
    pub fn run(&mut self, sql: &str) -> Vec<String> {
        let lines = self.attempt(sql);
        let errors: Vec<_> = lines.iter().filter(|line| line.starts_with("ERROR")).collect();
        assert!(errors.is_empty(), "{errors:?} for {sql:.600}");
        lines
    }

    /// Returns the file and the offset at which the binary log ends.
    pub fn log_end(&mut self) -> (String, u64) {
        let last = self.run("SHOW BINARY LOGS").pop().expect("a binary log");
        let mut fields = last.split('\t');
        let mut next = || fields.next().expect("a name and a size");
        (next().to_owned(), next().parse().expect("a size"))
    }

    /// Removes every file but a new one. MariaDB keeps a file until the engines have flushed it.
    pub fn purge(&mut self) {
        self.run("FLUSH BINARY LOGS");
        while self.run("SHOW BINARY LOGS").len() > 1 {
            let file = self.log_end().0;
            self.run(&format!("DO SLEEP(0.05); PURGE BINARY LOGS TO '{file}'"));
        }
    }
}
