//! A child process that is driven through its standard input and output.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdout, Command, Stdio};

/// A process that answers with lines. It must exit when its input closes, which also happens when the
/// test process ends in any way.
pub(crate) struct Dialog {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl Dialog {
    pub(crate) fn start(command: &mut Command) -> Self {
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut child = child.unwrap_or_else(|error| panic!("{command:?} does not run: {error}"));
        let output = BufReader::new(child.stdout.take().expect("the output is piped"));
        Self { child, output }
    }

    pub(crate) fn say(&mut self, text: &str) {
        let input = self.child.stdin.as_mut().expect("the input is piped");
        writeln!(input, "{text}").expect("the process reads its input");
    }

    pub(crate) fn line(&mut self) -> String {
        let mut line = Vec::new();
        self.output.read_until(b'\n', &mut line).expect("the output is readable");
        let line = line.strip_suffix(b"\n").expect("the process ended before it answered");
        String::from_utf8_lossy(line).into_owned()
    }
}

impl Drop for Dialog {
    fn drop(&mut self) {
        // `wait` closes the input first.
        let _ = self.child.wait();
    }
}
