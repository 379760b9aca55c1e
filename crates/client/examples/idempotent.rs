//! Example: uses each change's `record_id` as an idempotency key. The target table has a unique
//! constraint on that column, so a change that is delivered twice is applied once.

use std::env::var;

use highwater_client::tokio_postgres::{NoTls, connect};
use highwater_client::{Begin, Consumer, FileStore, Options};

const RESET: &str = "DELETE FROM booked";
const REPLACE: &str = "DELETE FROM booked WHERE id = $1::text::bigint AND record_id <> $2";
const BOOK: &str =
    "INSERT INTO booked VALUES ($1, $2::text::bigint, $3::text::numeric) ON CONFLICT DO NOTHING";

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let (sink, connection) = connect(&var("SINK")?, NoTls).await?;
    tokio::spawn(connection);
    let book = sink.prepare(BOOK).await?;
    let mut options = Options::new(&var("SERVER")?, "shop", &var("CONSUMER")?);
    options.begin = Begin::snapshot();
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
    }
}
