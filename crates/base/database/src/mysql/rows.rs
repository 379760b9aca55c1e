//! Runs queries on a MySQL [`Connection`], and returns the rows in the same text types as
//! PostgreSQL sessions do.

use super::{ClientError, Connection, fields, reader};
use crate::{Fields, TextRows, texts};

impl Connection {
    /// Runs a statement, and calls the callback with each row as it arrives.
    ///
    /// # Errors
    /// If the statement fails or the connection breaks.
    pub async fn each(
        &mut self,
        sql: &str,
        take: &mut (impl FnMut(Fields) + ?Sized),
    ) -> Result<(), ClientError> {
        let has_rows = self.start(sql).await?;
        while has_rows && let Some(row) = self.next_row().await? {
            let row = fields(&row).map(|field| Ok(field?.map(reader::lossy)));
            take(row.collect::<Result<_, ClientError>>()?);
        }
        Ok(())
    }

    /// Runs a statement and returns its rows.
    ///
    /// # Errors
    /// If the statement fails or the connection breaks.
    pub async fn rows(&mut self, sql: &str) -> Result<TextRows, ClientError> {
        Ok(self.query(sql).await?.into_iter().map(|row| texts(row.0)).collect())
    }
}
