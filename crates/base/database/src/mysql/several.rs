//! Runs several queries in one round trip.
//!
//! The queries share a request. Separate requests cannot be sent ahead of their answers, because
//! Aurora and ProxySQL then hang or close the connection.

use std::borrow::Cow;
use std::ops::ControlFlow;

use bytes::Bytes;

use super::connection::{ResultItem, broken, text_row};
use super::{ClientError, Connection, Row};

const COM_SET_OPTION: u8 = 27;

/// The maximum size of a request with several queries. It is far below the usual values of
/// `max_allowed_packet`.
const MAX_REQUEST: usize = 32 << 10;

/// The round trips that allow several statements, and forbid them again. Joining this many queries,
/// or fewer, saves nothing.
const OPTION_TRIPS: usize = 2;

/// Joins statements into requests of at most `limit` bytes. A longer statement is sent alone.
pub fn join_statements<'a>(statements: &[&'a str], limit: usize) -> Vec<Cow<'a, str>> {
    let mut requests = Vec::<Cow<'a, str>>::new();
    for sql in statements {
        // The comparison is strict, because the semicolon takes a byte.
        match requests.last_mut().filter(|request| request.len() + sql.len() < limit) {
            Some(request) => request.to_mut().extend([";", *sql]),
            None => requests.push(Cow::Borrowed(sql)),
        }
    }
    requests
}

impl Connection {
    /// Sets whether a request may hold several statements, of which the server runs none after the
    /// first that fails. Returns false if the server or a proxy refuses the option.
    pub async fn allow_several_statements(&mut self, allows: bool) -> Result<bool, ClientError> {
        // Option 0 is MYSQL_OPTION_MULTI_STATEMENTS_ON, and 1 turns it off.
        self.command(COM_SET_OPTION, &[u8::from(!allows), 0]).await?;
        match self.message().await {
            Ok(_) => Ok(true),
            Err(ClientError::Server(..)) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Runs queries up to the first that the server rejects, and returns the number that succeeded.
    /// `take` receives each encoded row, with the index of its query.
    ///
    /// If `take` breaks, the call fails. After any failure, the connection must be dropped.
    pub async fn each_of_all(
        &mut self,
        queries: &[String],
        take: &mut impl FnMut(usize, Bytes) -> ControlFlow<()>,
    ) -> Result<usize, ClientError> {
        // The option is on only for this call, because other statements contain text from users.
        let is_joined = queries.len() > OPTION_TRIPS && self.allow_several_statements(true).await?;
        let texts: Vec<_> = queries.iter().map(String::as_str).collect();

        // With a limit of 0, each query is a request of its own.
        let limit = if is_joined { MAX_REQUEST } else { 0 };

        let mut completed = 0;
        for request in join_statements(&texts, limit) {
            match self.read_results(&request, &mut completed, take).await {
                Ok(()) => {}
                Err(ClientError::Server(..)) => break,
                Err(error) => return Err(error),
            }
        }

        if is_joined && !self.allow_several_statements(false).await? {
            return Err(broken("the server kept allowing several statements in a request"));
        }
        Ok(completed)
    }

    /// Returns the rows of each query, up to the first query that the server rejects.
    pub async fn query_all(&mut self, queries: &[String]) -> Result<Vec<Vec<Row>>, ClientError> {
        let mut encoded = Vec::new();
        let completed = self
            .each_of_all(queries, &mut |index, row| {
                encoded.push((index, row));
                ControlFlow::Continue(())
            })
            .await?;

        let mut results = vec![Vec::new(); completed];
        for (index, row) in encoded {
            // The rejected query may have sent some rows before its error. They are dropped.
            if let Some(rows) = results.get_mut(index) {
                rows.push(text_row(&row)?);
            }
        }
        Ok(results)
    }

    /// Sends one request, and counts each of its complete results in `completed`.
    async fn read_results(
        &mut self,
        request: &str,
        completed: &mut usize,
        take: &mut impl FnMut(usize, Bytes) -> ControlFlow<()>,
    ) -> Result<(), ClientError> {
        let mut has_columns = self.start(request).await?;
        while has_columns {
            match self.next_item().await? {
                ResultItem::Row(row) => {
                    if take(*completed, row).is_break() {
                        return Err(broken("a result was not read to its end"));
                    }
                }
                ResultItem::End { has_more } => {
                    *completed += 1;
                    if !has_more {
                        return Ok(());
                    }
                    has_columns = self.result_header().await?;
                }
            }
        }
        Err(broken("a query returned no result"))
    }
}

#[cfg(test)]
mod tests {
    use super::join_statements;

    #[test]
    fn statements_share_a_request_up_to_its_limit() {
        let statements = ["a", "b", "c", "too long", "d"];
        assert_eq!(join_statements(&statements, 3), ["a;b", "c", "too long", "d"]);
        assert_eq!(join_statements(&statements, 0), statements);
    }
}
