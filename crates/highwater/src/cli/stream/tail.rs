//! `highwater stream tail`: a WebSocket client that prints records and tracks its position.

use std::borrow::Cow;
use std::path::Path;
use std::time::Duration;

use futures_util::StreamExt;
use highwater_net::Backoff;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::server::refusal;
use serde_json::value::RawValue;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::tungstenite::{self, Message};
use tokio_tungstenite::{WebSocketStream, client_async_with_config};

use super::checkpoint;
use super::text::Lines;
use crate::cli::api::{Api, Stream, segment};
use crate::output::{self, Output};

/// Delays between attempts to reconnect.
const RECONNECT: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(5));

/// Read timeout after which the connection counts as lost. The server pings every 20 s.
const READ_TIMEOUT: Duration = Duration::from_secs(60);

/// Maximum WebSocket message size in bytes, larger than any log record.
const MAX_MESSAGE_BYTES: usize = 1 << 30;

type Socket = WebSocketStream<Box<dyn Stream>>;

/// The part of a stream that is printed.
#[derive(Clone, Copy)]
pub(crate) struct Part<'a> {
    pub(crate) shard: Option<&'a str>,
    /// Tests a table's qualified name. `None` prints all tables.
    pub(crate) shows_table: Option<&'a dyn Fn(&str) -> bool>,
}

impl Part<'_> {
    /// Returns true if the record's table is selected, or if the record names no table.
    fn includes(self, record: &RawValue) -> bool {
        #[derive(serde::Deserialize)]
        struct OfTable {
            #[serde(rename = "qual_table")]
            table: String,
        }
        self.shows_table.is_none_or(|shows| {
            serde_json::from_str(unwrap_cloud_event(record).get())
                .ok()
                .is_none_or(|OfTable { table }| shows(&table))
        })
    }
}

/// The state of a `stream tail` command, kept across reconnects.
struct Tail<'a> {
    api: &'a Api,
    /// URL path of the stream.
    path: String,
    /// Position at which the next connection begins: the requested one at first, then the last
    /// printed position.
    begin: String,
    part: Part<'a>,
    /// The number of records still to print (`--count`), or `None` without a limit.
    remaining: Option<u64>,
    checkpoint: Option<&'a Path>,
    /// Formatter for text output. `None` prints the records as raw JSON.
    lines: Option<Lines>,
    /// The text received so far of a record that arrives in chunks.
    chunks: String,
}

/// The reason why a connection ended.
enum Ended {
    /// The requested number of records was printed.
    Enough,
    /// The connection was lost. The command resumes from the last printed position.
    Lost,
}

pub(crate) async fn run(
    api: &Api,
    output: Output,
    name: &str,
    begin: &str,
    part: Part<'_>,
    count: Option<u64>,
    checkpoint: Option<&Path>,
) -> Result<(), CommandError> {
    let begin = match checkpoint.map(checkpoint::load).transpose()?.flatten() {
        Some(position) => position,
        None => begin.to_owned(),
    };
    if let Some(path) = checkpoint {
        checkpoint::check(path).map_err(|error| {
            CommandError::usage(error.to_string()).remedy("specify a file in a writable folder")
        })?;
    }

    let path = format!("/services/v2/stream/{}", segment(name));
    let lines = (output == Output::Text).then(Lines::default);
    let mut tail =
        Tail { api, path, begin, part, remaining: count, checkpoint, lines, chunks: String::new() };
    let mut socket = match api.once_started(async || tail.connect().await).await {
        Err(pending) if pending.code == "snapshot_pending" => {
            output::note(&pending.what);
            tail.reconnect().await?
        }
        connected => connected?,
    };
    loop {
        if matches!(tail.follow(&mut socket).await?, Ended::Enough) {
            return Ok(());
        }
        tail.check_resumable()?;
        output::note("connection lost; reconnecting from the last printed position");
        socket = tail.reconnect().await?;
    }
}

impl Tail<'_> {
    async fn connect(&self) -> Result<Socket, CommandError> {
        let mut path = format!("{}?begin={}", self.path, segment(&self.begin));
        path.extend(self.part.shard.map(|shard| format!("&shard={}", segment(shard))));
        // The connection is opened separately, so the scheme does not decide on TLS.
        let (_, server) = self.api.url.split_once("://").unwrap_or_default();
        let request = format!("ws://{server}{path}").into_client_request();
        let mut request =
            request.map_err(|_| CommandError::usage(format!("{path} is not a valid path")))?;
        request.headers_mut().extend(self.api.headers.clone());
        let stream = self.api.connect().await?;
        let config = WebSocketConfig::default()
            .max_message_size(Some(MAX_MESSAGE_BYTES))
            .max_frame_size(Some(MAX_MESSAGE_BYTES));
        match client_async_with_config(request, stream, Some(config)).await {
            Ok((socket, _)) => Ok(socket),
            Err(tungstenite::Error::Http(response)) => {
                let text = response
                    .body()
                    .as_ref()
                    .map(|body| String::from_utf8_lossy(body).into_owned())
                    .unwrap_or_default();
                let body = serde_json::from_str(&text).unwrap_or_default();
                Err(refusal(response.status(), &body, &text))
            }
            Err(error) => Err(CommandError::new(
                Exit::Unreachable,
                "UNREACHABLE",
                format!("cannot connect to the stream at {}{}: {error}", self.api.url, self.path),
            )
            .remedy("start the server, or pass its address with --url")),
        }
    }

    /// Reconnects with backoff while the server is unreachable. Any other error is returned.
    async fn reconnect(&self) -> Result<Socket, CommandError> {
        let mut backoff = RECONNECT;
        loop {
            backoff.wait().await;
            match self.connect().await {
                Err(failure) if failure.exit == Exit::Unreachable => {}
                other => return other,
            }
        }
    }

    /// Fails if the position to resume from is still the keyword `now`. Reconnecting with `now`
    /// would silently skip the records that were written while the connection was down.
    fn check_resumable(&self) -> Result<(), CommandError> {
        if self.begin != "now" {
            return Ok(());
        }
        Err(CommandError::new(
            Exit::Unreachable,
            "POSITION_UNKNOWN",
            "the connection was lost before the first record arrived, so there is no position to resume from",
        )
        .kept("everything in the log")
        .remedy("run the command again; add --begin earliest so that no record is missed"))
    }

    async fn follow(&mut self, socket: &mut Socket) -> Result<Ended, CommandError> {
        while let Ok(Some(Ok(message))) = tokio::time::timeout(READ_TIMEOUT, socket.next()).await {
            match message {
                Message::Text(text) if self.print(&text)? => return Ok(Ended::Enough),
                Message::Close(_) => break,
                _ => {}
            }
        }
        Ok(Ended::Lost)
    }

    fn print_record(&mut self, record: &RawValue) -> std::io::Result<()> {
        match &mut self.lines {
            _ if !self.part.includes(record) => Ok(()),
            None => output::line(record.get()),
            Some(lines) => {
                let record =
                    serde_json::from_str(unwrap_cloud_event(record).get()).unwrap_or_default();
                lines.line(&record).map_or(Ok(()), output::line_truncated)
            }
        }
    }

    /// Prints the records of one message. Returns true once the requested number of records has
    /// been printed.
    fn print(&mut self, message: &str) -> Result<bool, CommandError> {
        let records: Vec<&RawValue> = serde_json::from_str(message).map_err(malformed)?;
        let mut last_position = None;
        let mut permanent_error = None;
        for record in records {
            self.print_record(record)?;
            let Some(record) = reassemble(record, &mut self.chunks).map_err(malformed)? else {
                continue;
            };
            // JSON output has printed each chunk as it arrived. Text output skips chunks, and prints the joined record.
            if let (Cow::Owned(joined), Some(_)) = (&record, &self.lines) {
                self.print_record(joined)?;
            }

            let record = unwrap_cloud_event(&record);
            let Some(position) = position_of(record) else {
                permanent_error = closing_error(record);
                continue;
            };

            last_position = Some(position);
            if let Some(remaining) = &mut self.remaining
                && self.part.includes(record)
            {
                *remaining = remaining.saturating_sub(1);
                if *remaining == 0 {
                    break;
                }
            }
        }

        if let Some(position) = last_position {
            if let Some(path) = self.checkpoint {
                checkpoint::store(path, &position)?;
            }
            self.begin = position;
        }
        permanent_error.map_or(Ok(self.remaining == Some(0)), Err)
    }
}

fn malformed(error: serde_json::Error) -> CommandError {
    CommandError::new(
        Exit::Failed,
        "MALFORMED",
        format!("a stream message is not a JSON array: {error}"),
    )
}

/// Reassembles chunked records. Returns the joined record for a last chunk, `None` for an earlier
/// chunk, and any other record unchanged.
fn reassemble<'a>(
    record: &'a RawValue,
    chunks: &mut String,
) -> serde_json::Result<Option<Cow<'a, RawValue>>> {
    #[derive(serde::Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Chunk {
        op_type: String,
        index: u64,
        last: bool,
        text: String,
    }
    let chunk = serde_json::from_str::<Chunk>(unwrap_cloud_event(record).get()).ok();
    let Some(chunk) = chunk.filter(|it| it.op_type == "CHUNK") else {
        return Ok(Some(Cow::Borrowed(record)));
    };
    if chunk.index == 0 {
        chunks.clear();
    }
    chunks.push_str(&chunk.text);
    chunk.last.then(|| RawValue::from_string(std::mem::take(chunks)).map(Cow::Owned)).transpose()
}

/// Returns the record inside a CloudEvent, or any other record unchanged.
fn unwrap_cloud_event(record: &RawValue) -> &RawValue {
    #[derive(serde::Deserialize)]
    struct Event<'a> {
        #[serde(borrow)]
        data: &'a RawValue,
    }
    // Check the prefix, because a row may also have a column named `data`. A row starts with its
    // metadata, never with `specversion`.
    let event = Some(record.get()).filter(|text| text.starts_with(r#"{"specversion":"#));
    event
        .and_then(|text| serde_json::from_str::<Event<'_>>(text).ok())
        .map_or(record, |event| event.data)
}

/// Returns the record's `pos`. Metadata and schema records have none.
fn position_of(record: &RawValue) -> Option<String> {
    #[derive(serde::Deserialize)]
    struct Positioned {
        pos: Option<String>,
    }
    serde_json::from_str::<Positioned>(record.get()).ok()?.pos
}

/// Returns the error in the record that the server sends before it closes a stream connection, if
/// the error is permanent. Returns `None` for any other record.
fn closing_error(record: &RawValue) -> Option<CommandError> {
    #[derive(serde::Deserialize)]
    struct Ending {
        #[serde(rename = "close_code")]
        _close_code: u16,
        retry: String,
        code: String,
        what: String,
        kept: String,
        #[serde(rename = "do")]
        remedy: String,
    }
    let ending: Ending = serde_json::from_str(record.get()).ok()?;
    let failure = CommandError::new(Exit::Failed, &ending.code, ending.what);
    (ending.retry == "never").then(|| failure.kept(ending.kept).remedy(ending.remedy))
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::cli::args::Cli;

    #[test]
    fn chunks_are_reassembled_after_an_interrupted_record() {
        let mut chunks = String::new();
        let joined = [(0, "[1,"), (0, "[1,"), (1, "2]")].map(|(index, text)| {
            let chunk = serde_json::json!({"op_type": "CHUNK", "index": index, "last": index == 1, "text": text});
            let chunk = RawValue::from_string(chunk.to_string()).unwrap();
            reassemble(&chunk, &mut chunks).unwrap().map(|record| record.to_string())
        });
        assert_eq!(joined, [None, None, Some("[1,2]".to_owned())]);
    }

    fn api() -> Api {
        Api::of(&Cli::parse_from(["highwater", "doctor"])).unwrap()
    }

    fn tail(api: &Api) -> Tail<'_> {
        let path = String::new();
        let begin = "now".to_owned();
        Tail {
            api,
            path,
            begin,
            part: Part { shard: None, shows_table: None },
            remaining: None,
            checkpoint: None,
            lines: None,
            chunks: String::new(),
        }
    }

    #[test]
    fn position_is_read_from_inside_a_cloud_event() {
        let api = api();
        let mut tail = tail(&api);
        tail.print(r#"[{"specversion":"1.0","data":{"pos":"a"}}]"#).unwrap();
        assert_eq!(tail.begin, "a");
        tail.print(r#"[{"pos":"b","data":{"pos":"c"}}]"#).unwrap();
        assert_eq!(tail.begin, "b");
    }

    #[test]
    fn reconnect_begins_at_the_last_printed_position() {
        let api = api();
        let mut tail = tail(&api);
        let message = r#"[{"pos":"a"},{"pos":"b"},{"op_type":"SCHEMA"}]"#;
        assert!(!tail.print(message).unwrap());
        assert_eq!(tail.begin, "b");
    }

    #[test]
    fn only_a_non_retriable_error_ends_the_tail() {
        let ending = |retry: &str| {
            let ending = serde_json::json!({
                "op_type": "ERROR", "close_code": 4016, "retry": retry,
                "code": "c", "what": "w", "kept": "k", "do": "d",
            });
            format!(r#"[{{"pos":"a"}},{ending}]"#)
        };
        let api = api();
        assert!(!tail(&api).print(&ending("later")).unwrap());
        let mut tail = tail(&api);
        let failure = tail.print(&ending("never")).unwrap_err();
        assert_eq!((failure.code.as_str(), failure.remedy.as_str()), ("c", "d"));
        assert_eq!(tail.begin, "a");
    }
}
