//! Example: applies changes at least once. Whenever the consumer has caught up, it deletes
//! duplicate rows and compares the row count and total amount with the source database.

use std::env::var;
use std::io::{Write, stdout};
use std::time::Duration;

use highwater_client::tokio_postgres::{Client, NoTls, connect};
use highwater_client::{Begin, Consumer, FileStore, Options};

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

const RESET: &str = "DELETE FROM booked";
const REPLACE: &str = "DELETE FROM booked WHERE id = $1::text::bigint AND record_id <> $2";
const BOOK: &str = "INSERT INTO booked VALUES ($1, $2::text::bigint, $3::text::numeric)";
const DEDUPLICATE: &str = "DELETE FROM booked
    WHERE n > (SELECT min(n) FROM booked b WHERE b.record_id = booked.record_id)";

#[tokio::main]
async fn main() -> Outcome {
    let (source, sink) = (database("SOURCE").await?, database("SINK").await?);
    let book = sink.prepare(BOOK).await?;
    let mut options = Options::new(&var("SERVER")?, "shop", &var("CONSUMER")?);
    options.begin = Begin::snapshot();
    options.heartbeat = Duration::from_secs(1);
    let mut consumer = Consumer::open(options, FileStore::new("checkpoints")).await?;
    loop {
        let batch = consumer.next().await?;
        for change in batch.changes.iter().filter(|it| it.table() == Some("public.payments")) {
            if change.resets_table() {
                sink.execute(RESET, &[]).await?;
            } else if change.operation() == "INSERT" {
                let (id, amount) = (change.after("id").text(), change.after("amount").text());
                if change.is_upsert() {
                    sink.execute(REPLACE, &[&id, &change.record_id()]).await?;
                }
                sink.execute(&book, &[&change.record_id(), &id, &amount]).await?;
            }
        }
        consumer.commit(&batch).await?;
        if batch.caught_up {
            sink.batch_execute(DEDUPLICATE).await?;
            let agrees = totals(&source, "payments").await? == totals(&sink, "booked").await?;
            writeln!(stdout(), "{}", if agrees { "agrees" } else { "differs" })?;
        }
    }
}

async fn totals(database: &Client, table: &str) -> Outcome<String> {
    let query = format!("SELECT (count(*), sum(amount))::text FROM {table}");
    Ok(database.query_one(&query, &[]).await?.try_get(0)?)
}

async fn database(variable: &str) -> Outcome<Client> {
    let (client, connection) = connect(&var(variable)?, NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}
