//! A server of `testing/support/servers/mysql.sh`, and sessions of its own client program.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{LazyLock, Mutex};

/// A child process that answers lines of input. It exits when its input is closed.
struct Dialog(Child, BufReader<ChildStdout>);

impl Dialog {
    fn start(command: &mut Command) -> Self {
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let output = BufReader::new(child.stdout.take().unwrap());
        Self(child, output)
    }

    fn say(&mut self, text: &str) {
        writeln!(self.0.stdin.as_mut().unwrap(), "{text}").unwrap();
    }

    fn line(&mut self) -> String {
        let mut line = Vec::new();
        self.1.read_until(b'\n', &mut line).unwrap();
        String::from_utf8_lossy(line.strip_suffix(b"\n").expect("the process ended")).into_owned()
    }
}

impl Drop for Dialog {
    fn drop(&mut self) {
        let _ = self.0.wait();
    }
}

pub(crate) struct Server {
    pub(crate) port: String,
    pub(crate) dir: String,
    pub(crate) is_mariadb: bool,
    client: String,
    holder: Mutex<Dialog>,
}

impl Server {
    /// Starts a server of this MySQL release, or MariaDB if `release` is empty.
    pub(crate) fn of(release: &str, options: &[&str]) -> Self {
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../testing/support/servers/mysql.sh");
        let mut holder = Dialog::start(
            Command::new(script).env("MYSQL_RELEASE", release).arg("hold").args(options),
        );
        let [port, dir, client] =
            holder.line().split(' ').map(str::to_owned).collect::<Vec<_>>().try_into().unwrap();
        Self { port, dir, client, is_mariadb: release.is_empty(), holder: holder.into() }
    }

    pub(crate) fn start(options: &[&str]) -> Self {
        Self::of(&std::env::var("MYSQL_RELEASE").unwrap_or_default(), options)
    }

    /// Returns a server for tests that change nothing global, with or without names in its table maps.
    pub(crate) fn shared(has_names: bool) -> &'static Self {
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
    pub(crate) fn command(&self, command: &str) {
        let mut holder = self.holder.lock().unwrap();
        holder.say(command);
        holder.line();
    }

    /// Opens a session of root in a database.
    pub(crate) fn session(&self, database: &str) -> Session {
        let options = "--no-defaults -uroot -h127.0.0.1 --batch --raw --skip-column-names --unbuffered --force --comments \
                       --default-character-set=utf8mb4 --max-allowed-packet=1G";
        let command = format!("exec {} {options} -P{} {database} 2>&1", self.client, self.port);
        Session {
            dialog: Dialog::start(Command::new("sh").args(["-c", &command])),
            database: database.to_owned(),
        }
    }

    /// Creates a database, and opens a session in it.
    pub(crate) fn database(&self) -> Session {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let (name, mut session) =
            (format!("db{}", NEXT.fetch_add(1, Ordering::Relaxed)), self.session(""));
        session.run(&format!("CREATE DATABASE {name}; USE {name}"));
        session.database = name;
        session
    }
}

pub(crate) struct Session {
    dialog: Dialog,
    pub(crate) database: String,
}

impl Session {
    /// Runs statements, and returns the lines of their results and errors.
    pub(crate) fn attempt(&mut self, sql: &str) -> Vec<String> {
        self.dialog.say(&format!("{sql};\nSELECT '-- done';"));
        std::iter::repeat_with(|| self.dialog.line()).take_while(|line| line != "-- done").collect()
    }

    #[track_caller]
    pub(crate) fn run(&mut self, sql: &str) -> Vec<String> {
        let lines = self.attempt(sql);
        let errors: Vec<_> = lines.iter().filter(|line| line.starts_with("ERROR")).collect();
        assert!(errors.is_empty(), "{errors:?} for {sql:.600}");
        lines
    }

    /// Returns the file and the offset at which the binary log ends.
    pub(crate) fn log_end(&mut self) -> (String, u64) {
        let last = self.run("SHOW BINARY LOGS").pop().unwrap();
        let mut fields = last.split('\t');
        (fields.next().unwrap().to_owned(), fields.next().unwrap().parse().unwrap())
    }

    /// Removes every file but a new one. MariaDB keeps a file until the engines have flushed it.
    pub(crate) fn purge(&mut self) {
        self.run("FLUSH BINARY LOGS");
        while self.run("SHOW BINARY LOGS").len() > 1 {
            let file = self.log_end().0;
            self.run(&format!("DO SLEEP(0.05); PURGE BINARY LOGS TO '{file}'"));
        }
    }
}
