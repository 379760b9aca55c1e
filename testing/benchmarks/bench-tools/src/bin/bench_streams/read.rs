//! Lightweight clients that read only the first row's time and the last row's ID from each message.

use std::io::stdin;

use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use crate::{Outcome, now_us};

/// Number of bytes inspected at the start of a message. `TAIL` is the number at its end.
const HEAD: usize = 512;
const TAIL: usize = 24;

/// Connects the clients and reports that, reads up to row `last`, prints the measurements, and
/// waits for standard input.
#[derive(clap::Args)]
pub(crate) struct Clients {
    address: String,
    path: String,
    count: usize,
    last: i64,
    /// Number of additional clients that connect but never read.
    asleep: usize,
}

type Socket = BufReader<TcpStream>;

/// A message of rows.
struct Arrival {
    rows: i64,
    bytes: usize,
    /// The latency of the message's oldest row. `None` if the message begins with the table's
    /// description.
    latency_us: Option<i64>,
}

impl Clients {
    pub(crate) async fn run(self) -> Outcome {
        let (mut reading, mut open, mut arrivals) = (JoinSet::new(), Vec::new(), Vec::new());
        for _ in 0..self.count + self.asleep {
            open.push(self.connect().await?);
        }
        println!("{{}}");
        reading.extend(open.drain(self.asleep..).map(|socket| read(socket, self.last)));
        while let Some(read) = reading.join_next().await {
            let (socket, own) = read??;
            open.push(socket);
            arrivals.extend(own);
        }
        report(arrivals);
        Ok(stdin().read_line(&mut String::new()).map(drop)?)
    }

    async fn connect(&self) -> Outcome<Socket> {
        let mut socket =
            BufReader::with_capacity(64 << 10, TcpStream::connect(&self.address).await?);
        let request = format!(
            "GET {} HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
             Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n",
            self.path
        );
        socket.write_all(request.as_bytes()).await?;
        let mut answer = String::new();
        while socket.read_line(&mut answer).await? > 2 {}
        if answer.starts_with("HTTP/1.1 101") { Ok(socket) } else { Err(answer.into()) }
    }
}

async fn read(mut socket: Socket, last: i64) -> Outcome<(Socket, Vec<Arrival>)> {
    let (mut reached, mut arrivals) = (0, Vec::new());
    while reached < last {
        let (bytes, head, tail) = frame(&mut socket).await?;
        let Some(id) = number(&tail, "\"id\":") else { continue };
        let latency_us = number(&head, "\"at\":").map(|at| now_us() - at);
        arrivals.push(Arrival {
            rows: id - std::mem::replace(&mut reached, id),
            bytes,
            latency_us,
        });
    }
    Ok((socket, arrivals))
}

/// Reads the next frame and returns its length, first bytes and last bytes.
async fn frame(socket: &mut Socket) -> Outcome<(usize, Vec<u8>, Vec<u8>)> {
    let length = match socket.read_u16().await? & 0x7f {
        126 => socket.read_u16().await?.into(),
        127 => socket.read_u64().await?.try_into()?,
        short => short.into(),
    };
    let mut tail = vec![0; TAIL.min(length)];
    let mut head = vec![0; HEAD.min(length - tail.len())];
    socket.read_exact(&mut head).await?;
    tokio::io::copy_buf(
        &mut socket.take((length - head.len() - tail.len()) as u64),
        &mut tokio::io::sink(),
    )
    .await?;
    socket.read_exact(&mut tail).await?;
    Ok((length, head, tail))
}

fn number(text: &[u8], name: &str) -> Option<i64> {
    str::from_utf8(text).ok()?.rsplit_once(name)?.1.split_once([',', '}'])?.0.parse().ok()
}

/// Prints the measurements. Each row is assigned the latency of the oldest row in its message.
fn report(mut arrivals: Vec<Arrival>) {
    let (ended, messages) = (now_us(), arrivals.len());
    let bytes: usize = arrivals.iter().map(|it| it.bytes).sum();
    arrivals.retain(|it| it.latency_us.is_some());
    arrivals.sort_unstable_by_key(|it| it.latency_us);
    let rows: i64 = arrivals.iter().map(|it| it.rows).sum();
    let [p50, p99] = [50, 99].map(|percent| {
        let mut left = rows * percent / 100;
        let found = arrivals.iter().find(|it| {
            left -= it.rows;
            left < 0
        });
        found?.latency_us
    });
    println!(
        "{}",
        json!({"ended_us": ended, "messages": messages, "bytes": bytes, "p50_us": p50, "p99_us": p99})
    );
}
