//! A command-line program that the end-to-end tests in `testing/e2e/libraries` use to exercise this
//! library. `probe.py` in that folder does the same for the Python client.
//!
//! The only argument is the consumer's options as JSON. The program reads one command per input
//! line, `next` or `commit`, and answers each with a line of JSON.
#![allow(clippy::print_stdout, reason = "its answers")]

use std::time::Duration;

use highwater_client::{
    Batch, Begin, Cell, Change, Consumer, Error, FileStore, Login, Options, Status, Store,
};
use serde_json::{Value, json};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let told: Value = std::env::args().nth(1).unwrap_or_default().parse()?;
    let (options, place) = (options(&told), told["place"].as_str().unwrap_or_default());
    eprintln!("{options:?}");
    let shard = match told["shard"].as_str().and_then(|shard| shard.split_once('/')) {
        Some((index, count)) => Some([index.parse()?, count.parse()?]),
        None => None,
    };
    let ended = match told["store"].as_str() {
        Some("sqlite") => obey(options, shard, rusqlite::Connection::open(place)?).await,
        Some("postgres") => {
            let (client, connection) =
                tokio_postgres::connect(place, tokio_postgres::NoTls).await?;
            tokio::spawn(connection);
            obey(options, shard, client).await
        }
        _ => obey(options, shard, FileStore::new(place)).await,
    };
    Ok(ended.inspect_err(|error| println!("{}", of_error(error)))?)
}

fn options(told: &Value) -> Options {
    let text = |name| told[name].as_str();
    let [server, stream, consumer] =
        ["server", "stream", "consumer"].map(|it| text(it).unwrap_or_default());
    let mut options = Options::new(server, stream, consumer);
    options.begin = text("begin").map_or(Begin::Earliest, |it| Begin::At(it.into()));
    options.whole_transactions = told["whole_transactions"] == true;
    options.accept_gaps = told["accept_gaps"] == true;
    options.silence = told["silence"].as_f64().map_or(options.silence, Duration::from_secs_f64);
    options.max_backoff = Duration::from_millis(20);
    options.max_bytes = told["max_bytes"].as_u64().map_or(options.max_bytes, |it| it as usize);
    let basic = text("password").map(|password| Login::basic("ann", password));
    options.login = text("token").map(Login::bearer).or(basic);
    options.tls.ca = text("ca").map(Into::into);
    options.tls.identity = text("certificate").map(Into::into).zip(text("key").map(Into::into));
    options
}

async fn obey(options: Options, shard: Option<[u32; 2]>, store: impl Store) -> Result<(), Error> {
    let mut consumer = Consumer::open(options, store).await?;
    if let Some([index, count]) = shard {
        consumer = consumer.with_shard(index, count);
    }
    let mut last = None;
    for line in std::io::stdin().lines().map_while(Result::ok) {
        if let Some(batch) = last.as_ref().filter(|_| line == "commit") {
            consumer.commit(batch).await?;
            println!("{{}}");
        } else {
            let batch = last.insert(consumer.next().await?);
            println!("{}", of_batch(batch, &consumer.status().borrow()));
        }
    }
    Ok(())
}

fn of_batch(batch: &Batch, status: &Status) -> Value {
    json!({
        "pos": batch.checkpoint.pos, "caught_up": batch.caught_up,
        "changes": Value::from_iter(batch.changes.iter().map(|it| it.record.clone())),
        "before": cells(batch, Change::before), "after": cells(batch, Change::after),
        "gaps": Value::from_iter(batch.gaps.iter().map(|gap| gap.code.as_str())),
        "resets": Value::from_iter(batch.changes.iter().map(Change::resets_table)),
        "upserts": Value::from_iter(batch.changes.iter().map(Change::is_upsert)),
        "schema_changes": Value::from_iter(batch.changes.iter().map(schema_change)),
        "retries": status.retries, "committed": status.committed, "count": status.changes,
        "contract": status.contract, "heartbeat": status.heartbeat,
        "history_incomplete": status.history_incomplete,
    })
}

fn schema_change(change: &Change) -> Option<Value> {
    let change = change.schema_change()?;
    let columns =
        change.columns.iter().map(|c| json!([c.id, c.name, c.source_type, c.nullable, c.key]));
    let actions = change.actions.iter().map(|step| json!([step.action, step.details]));
    Some(json!([
        change.table,
        change.table_id,
        Value::from_iter(columns),
        Value::from_iter(actions)
    ]))
}

fn cells(batch: &Batch, image: for<'a> fn(&'a Change, &str) -> Cell<'a>) -> Option<Value> {
    let change = batch.changes.last()?;
    let columns = change.description.as_ref()?["columns"].as_object()?.keys();
    let said = |cell| match cell {
        Cell::Value(value) => json!(["value", value]),
        Cell::Masked(value) => json!(["masked", value]),
        Cell::Cut(text, size) => json!(["cut", text, size]),
        other => json!(format!("{other:?}").to_lowercase()),
    };
    Some(columns.map(|column| (column, said(image(change, column)))).collect())
}

fn of_error(error: &Error) -> Value {
    let retained = if let Error::Refused(it) = error { it.retained.clone() } else { None };
    json!({"error": error.code(), "oldest": retained.and_then(|it| it.oldest?.time)})
}
