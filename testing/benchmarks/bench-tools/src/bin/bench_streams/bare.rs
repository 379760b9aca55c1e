//! A baseline server that does the minimum work: on every core, it writes prebuilt frames to one
//! socket after another.

use std::io::{BufRead, BufReader, Write, stdin};
use std::net::{TcpListener, TcpStream};
use std::thread::available_parallelism;
use std::time::{Duration, Instant};

use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};

use crate::Outcome;

/// Prints its address, accepts `clients` connections and waits for a line of input. Then sends each
/// client `messages` messages of `bytes` bytes, spread over `seconds`.
#[derive(clap::Args)]
pub(crate) struct Loop {
    clients: usize,
    messages: u32,
    bytes: usize,
    seconds: f64,
}

impl Loop {
    pub(crate) fn run(self) -> Outcome {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        println!("\"{}\"", listener.local_addr()?);
        let sockets = (0..self.clients).map(|_| accept(&listener)).collect::<Outcome<Vec<_>>>()?;
        let (usual, last) = (self.frame(0)?, self.frame(1)?);
        stdin().read_line(&mut String::new())?;
        let share = self.clients.div_ceil(available_parallelism()?.get());
        std::thread::scope(|threads| {
            for sockets in sockets.chunks(share) {
                // The result is ignored, because a disconnected client reports the failure itself.
                threads.spawn(|| self.send(sockets, &usual, &last));
            }
        });
        Ok(stdin().read_line(&mut String::new()).map(drop)?)
    }

    fn send(&self, sockets: &[TcpStream], usual: &[u8], last: &[u8]) -> Outcome {
        let began = Instant::now();
        for number in 1..=self.messages {
            let due = Duration::from_secs_f64(self.seconds) * number / self.messages;
            std::thread::sleep(due.saturating_sub(began.elapsed()));
            for mut socket in sockets {
                socket.write_all(if number < self.messages { usual } else { last })?;
            }
        }
        Ok(())
    }

    fn frame(&self, id: u8) -> Outcome<Vec<u8>> {
        let text = format!(r#"[{{{}"id":{id}}}]"#, " ".repeat(self.bytes.saturating_sub(10)));
        let mut frame = Vec::new();
        Frame::message(text, OpCode::Data(Data::Text), true).format(&mut frame)?;
        Ok(frame)
    }
}

fn accept(listener: &TcpListener) -> Outcome<TcpStream> {
    let mut socket = BufReader::new(listener.accept()?.0);
    while socket.read_line(&mut String::new())? > 2 {}
    let mut socket = socket.into_inner();
    socket.set_nodelay(true)?;
    socket.write_all(b"HTTP/1.1 101 Switching Protocols\r\n\r\n")?;
    Ok(socket)
}
