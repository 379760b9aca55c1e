//! The program behind `make bench-oracle`: Highwater with an Oracle connector that reads redo from
//! a file, plus tools that write and read that file. No Oracle database is involved. Any other
//! first argument is treated as a `highwater` command.
//!
//! ```text
//! bench_oracle history FOLDER oltp|large|open NUMBER   writes a history
//! bench_oracle read FOLDER                             reads it and does nothing with it
//! bench_oracle statements                              prints statements
//! bench_oracle decode                                  reads them, as often as it is asked to
//! ```

#![allow(clippy::print_stdout, reason = "what a program of the bench says")]

mod decode;
mod history;
mod row_bytes;
mod row_file;
mod session;
mod settings;
mod table;

use std::error::Error;
use std::io::{self, Write as _};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use highwater_connector::AllowedPaths;
use highwater_oracle::OracleConnector;
use highwater_worker::Plugin;

use crate::session::{FileSession, Files};

// Use the same allocator as the server.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn plugins(_: AllowedPaths) -> Vec<Plugin> {
    vec![Plugin::Source(Arc::new(OracleConnector::new(Arc::new(Files))))]
}

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match run(&arguments) {
        None => highwater::main(plugins),
        Some(Ok(())) => ExitCode::SUCCESS,
        Some(Err(error)) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// Runs a benchmark command. Returns `None` if the arguments are not one.
fn run(arguments: &[&str]) -> Option<Result<(), Box<dyn Error>>> {
    Some(match arguments {
        ["history", folder, shape, number] => write(folder, shape, number),
        ["read", folder] => read(folder),
        ["statements"] => statements(),
        ["decode"] => decode::answer(io::stdin().lock(), &mut io::stdout().lock()),
        _ => return None,
    })
}

fn write(folder: &str, shape: &str, number: &str) -> Result<(), Box<dyn Error>> {
    println!("{}", history::write(Path::new(folder), shape, number.parse()?)?);
    Ok(())
}

fn read(folder: &str) -> Result<(), Box<dyn Error>> {
    println!("{}", FileSession::open(Path::new(folder))?.read_all()?);
    Ok(())
}

fn statements() -> Result<(), Box<dyn Error>> {
    let mut out = io::BufWriter::new(io::stdout().lock());
    decode::write_statements(&mut out)?;
    Ok(out.flush()?)
}
