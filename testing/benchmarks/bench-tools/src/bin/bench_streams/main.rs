//! The helper processes that `make bench-streams` runs alongside the server.

#![allow(clippy::print_stdout, reason = "what a program of the bench says")]

mod bare;
mod read;
mod write;

use clap::Parser;

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

#[derive(Parser)]
enum Role {
    Write(write::Rows),
    Read(read::Clients),
    Bare(bare::Loop),
}

fn now_us() -> i64 {
    jiff::Timestamp::now().as_microsecond()
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Outcome {
    match Role::parse() {
        Role::Write(rows) => rows.run().await,
        Role::Read(clients) => clients.run().await,
        Role::Bare(bare) => bare.run(),
    }
}
