//! A cache of ServiceNow table definitions. The sink uses it to detect record fields that match no
//! column, which ServiceNow would drop silently.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;

use super::write::Write;
use crate::client::Client;
use crate::dictionary::{self, Definition};
use crate::error::Error;

/// Time for which a table definition is cached if it has all the columns being written. The shorter
/// `UNKNOWN_FOR` applies if a column is missing.
const KNOWN_FOR: Duration = Duration::from_secs(600);
const UNKNOWN_FOR: Duration = Duration::from_secs(60);

/// Cached definitions by table, each with the time at which it was read.
#[derive(Default)]
pub(super) struct Columns(Mutex<HashMap<String, (Instant, Arc<Definition>)>>);

impl Columns {
    /// Returns the definition of a write's table, from the cache if possible. A cached definition
    /// expires sooner if it lacks one of the write's columns.
    pub(super) async fn of(
        &self,
        client: &Client,
        write: &Write,
    ) -> Result<Arc<Definition>, Error> {
        let mut tables = self.0.lock().await;
        if let Some((read, definition)) = tables.get(&write.table) {
            let has_all = write.body.keys().all(|name| definition.columns.contains_key(name));
            if read.elapsed() < if has_all { KNOWN_FOR } else { UNKNOWN_FOR } {
                return Ok(Arc::clone(definition));
            }
        }
        let definition = Arc::new(dictionary::definition(client, &write.table).await?);
        tables.insert(write.table.clone(), (Instant::now(), Arc::clone(&definition)));
        Ok(definition)
    }
}
