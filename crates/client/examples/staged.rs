//! Example: stores changes and the stream checkpoint in a local SQLite staging table. A separate
//! loop applies the staged changes to the target database at its own pace.

use std::env::var;
use std::time::Duration;

use highwater_client::rusqlite::Connection;
use highwater_client::tokio_postgres::{NoTls, connect};
use highwater_client::{Begin, Change, Consumer, Options};

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

const CREATE: &str =
    "CREATE TABLE IF NOT EXISTS staged (n INTEGER PRIMARY KEY, change TEXT, is_upsert INTEGER)";
/// Inserts a change into the staging table. `is_upsert` has its own column, because the change's
/// JSON does not say whether the source table has a key.
const STAGE: &str = "INSERT INTO staged (change, is_upsert) VALUES (?, ?)";
const RESET: &str = "DELETE FROM booked";
const REPLACE: &str = "DELETE FROM booked WHERE id = $1::text::bigint AND record_id <> $2";
const BOOK: &str =
    "INSERT INTO booked VALUES ($1, $2::text::bigint, $3::text::numeric) ON CONFLICT DO NOTHING";

#[tokio::main]
async fn main() -> Outcome {
    let log = || Connection::open("staging.db");
    log()?.execute_batch(CREATE)?;
    tokio::try_join!(stage(log()?), work(log()?)).map(drop)
}

async fn stage(log: Connection) -> Outcome {
    let mut options = Options::new(&var("SERVER")?, "shop", &var("CONSUMER")?);
    options.begin = Begin::snapshot();
    let mut consumer = Consumer::open(options, log).await?;
    loop {
        let batch = consumer.next().await?;
        let transaction = consumer.store().transaction()?;
        for change in batch.changes.iter().filter(|it| it.table() == Some("public.payments")) {
            transaction.execute(STAGE, (change.to_string(), change.is_upsert()))?;
        }
        batch.checkpoint.commit_sqlite(transaction)?;
    }
}

/// Applies staged changes to the sink database, and then deletes them from the staging table. A
/// crash can apply a change twice, so the sink table needs a unique key.
async fn work(log: Connection) -> Outcome {
    let (sink, connection) = connect(&var("SINK")?, NoTls).await?;
    tokio::spawn(connection);
    let book = sink.prepare(BOOK).await?;
    loop {
        let entries = oldest(&log)?;
        for (_, json, is_upsert) in &entries {
            let change: Change = json.parse()?;
            if change.resets_table() {
                sink.execute(RESET, &[]).await?;
            } else if change.operation() == "INSERT" {
                let (id, amount) = (change.after("id").text(), change.after("amount").text());
                if *is_upsert {
                    sink.execute(REPLACE, &[&id, &change.record_id()]).await?;
                }
                sink.execute(&book, &[&change.record_id(), &id, &amount]).await?;
            }
        }
        match entries.last() {
            Some((n, ..)) => _ = log.execute("DELETE FROM staged WHERE n <= ?", [n])?,
            None => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}

fn oldest(log: &Connection) -> Outcome<Vec<(i64, String, bool)>> {
    let mut query = log.prepare("SELECT n, change, is_upsert FROM staged ORDER BY n LIMIT 500")?;
    Ok(query.query_map([], |row| row.try_into())?.collect::<Result<_, _>>()?)
}
