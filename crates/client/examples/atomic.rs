//! Example: applies each change exactly once, by writing the rows and the stream checkpoint in one
//! PostgreSQL transaction.

use std::env::var;

use highwater_client::tokio_postgres::{NoTls, connect};
use highwater_client::{Begin, Consumer, Options};

const RESET: &str = "DELETE FROM booked";
const REPLACE: &str = "DELETE FROM booked WHERE id = $1::text::bigint AND record_id <> $2";
const BOOK: &str = "INSERT INTO booked VALUES ($1, $2::text::bigint, $3::text::numeric)";

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let (sink, connection) = connect(&var("SINK")?, NoTls).await?;
    tokio::spawn(connection);
    let book = sink.prepare(BOOK).await?;
    let mut options = Options::new(&var("SERVER")?, "shop", &var("CONSUMER")?);
    options.begin = Begin::snapshot();
    options.whole_transactions = true;
    let mut consumer = Consumer::open(options, sink).await?;
    loop {
        let batch = consumer.next().await?;
        let transaction = consumer.store().transaction().await?;
        for change in batch.changes.iter().filter(|it| it.table() == Some("public.payments")) {
            if change.resets_table() {
                transaction.execute(RESET, &[]).await?;
            } else if change.operation() == "INSERT" {
                let (id, amount) = (change.after("id").text(), change.after("amount").text());
                if change.is_upsert() {
                    transaction.execute(REPLACE, &[&id, &change.record_id()]).await?;
                }
                transaction.execute(&book, &[&change.record_id(), &id, &amount]).await?;
            }
        }
        batch.checkpoint.commit_postgres(transaction).await?;
    }
}
