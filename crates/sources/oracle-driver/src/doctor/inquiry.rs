//! A series of queries that share one deadline and may each fail.

use std::time::Instant;

use highwater_oracle::SessionError;

use crate::cells::Cells;
use crate::link::Link;
use crate::statement::Statement;

/// The ORA codes for a view that the user may not read: not found, insufficient privileges, and
/// 23ai's missing privilege.
const DENIED: [u32; 3] = [942, 1031, 41_900];

pub(super) struct Inquiry {
    link: Link,
    /// The views that the user may not read.
    pub(super) denied: Vec<&'static str>,
    /// The errors of the other failed queries.
    pub(super) failures: Vec<String>,
}

impl Inquiry {
    pub(super) const fn new(mut link: Link, deadline: Instant) -> Self {
        link.set_deadline(deadline);
        Self { link, denied: Vec::new(), failures: Vec::new() }
    }

    /// Runs a query and returns `None` if it fails. A lost connection or a denied view is reported
    /// only once.
    pub(super) fn try_query<T>(
        &mut self,
        query: impl FnOnce(&mut Link) -> Result<T, SessionError>,
    ) -> Option<T> {
        let answer = query(self.link()?);
        let view = self.link.failed_view.take();
        let is_denied = self.denied.iter().any(|denied| view.as_deref() == Some(*denied));
        match answer {
            Ok(answer) => return Some(answer),
            Err(error) if !is_denied => self.failures.push(error.message),
            Err(_) => {}
        }
        None
    }

    /// Returns the values of one text column.
    pub(super) fn texts(&mut self, column: &str, from: &str) -> Option<Vec<String>> {
        self.try_query(|link| link.list(Statement::select(column, from), Cells::text))
    }

    /// Returns the number in the `VALUE` column of a single row.
    pub(super) fn value(&mut self, from: &str) -> Option<u64> {
        self.texts("VALUE", from)?.pop()?.trim().parse().ok()
    }

    /// Records the view as denied if the user may not read it. Other errors are ignored, because
    /// LogMiner's views fail until it is started.
    pub(super) fn probe(&mut self, view: &'static str) {
        let query = Statement::select("1", &format!("{view} WHERE 1 = 0"));
        let is_denied = self.try_query(|link| match link.list(query, |_| Ok(())) {
            Err(error) if link.is_lost() => Err(error),
            answer => Ok(answer.is_err_and(|it| it.ora.is_some_and(|ora| DENIED.contains(&ora)))),
        });
        self.denied.extend((is_denied == Some(true)).then_some(view));
    }

    fn link(&mut self) -> Option<&mut Link> {
        (!self.link.is_lost()).then_some(&mut self.link)
    }
}
