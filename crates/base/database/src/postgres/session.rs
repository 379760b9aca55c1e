//! An ordinary connection that runs SQL text.

use std::pin::pin;

use futures_util::{FutureExt as _, TryStreamExt as _};
use tokio::task::JoinHandle;
use tokio_postgres::{Client, Error, SimpleQueryMessage};

use super::{Login, LoginError};
use crate::{Fields, TextRows, texts};

/// A connection, which closes when it is dropped. The caller applies the timeouts.
pub struct Session {
    /// The driver's handle, for prepared statements.
    pub client: Client,
    socket: JoinHandle<()>,
}

impl Drop for Session {
    fn drop(&mut self) {
        self.socket.abort();
    }
}

impl Session {
    /// Logs in to the first suitable host. No startup options are added to those in the URL,
    /// because a connection pooler may reject them.
    ///
    /// # Errors
    /// If the server is unreachable or rejects the login.
    pub async fn open(login: &Login) -> Result<Self, LoginError> {
        let (client, socket) = login.find_host().await?.connect(&[]).await?;
        Ok(Self { client, socket: tokio::spawn(socket.map(drop)) })
    }

    /// Runs statements, and calls the callback with each row as it arrives.
    ///
    /// # Errors
    /// If a statement fails or the connection breaks.
    pub async fn each(
        &self,
        sql: &str,
        take: &mut (impl FnMut(Fields) + ?Sized),
    ) -> Result<(), Error> {
        let mut messages = pin!(self.client.simple_query_raw(sql).await?);
        while let Some(message) = messages.try_next().await? {
            if let SimpleQueryMessage::Row(row) = message {
                let fields = (0..row.len()).map(|at| Ok(row.try_get(at)?.map(str::to_owned)));
                take(fields.collect::<Result<_, Error>>()?);
            }
        }
        Ok(())
    }

    /// Runs statements and returns their rows.
    ///
    /// # Errors
    /// If a statement fails or the connection breaks.
    pub async fn rows(&self, sql: &str) -> Result<TextRows, Error> {
        let mut rows = Vec::new();
        self.each(sql, &mut |row| rows.push(texts(row))).await?;
        Ok(rows)
    }
}
