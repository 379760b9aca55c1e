//! Tests the binary that the demo runs. Cargo builds the binary during tests only because this test
//! exists.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Command, Stdio};

#[test]
fn binary_prints_its_url_and_requires_authentication() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_servicenow-sim"));
    let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
    let (mut url, mut answer) = (String::new(), String::new());
    BufReader::new(child.stdout.take().unwrap()).read_line(&mut url).unwrap();
    let asked = TcpStream::connect(url.trim().trim_start_matches("http://")).and_then(|mut it| {
        it.write_all(
            b"GET /api/now/table/incident HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n",
        )?;
        it.read_to_string(&mut answer)
    });
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(answer.starts_with("HTTP/1.1 401"), "{asked:?}: {answer}");
}
