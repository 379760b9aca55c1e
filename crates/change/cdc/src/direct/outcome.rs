//! Decides how a source continues after it has offered a table to its sinks. No I/O.

/// The result of a direct copy for one sink.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum SinkEnd {
    Copied,
    /// The sink leaves the table out.
    Unwanted,
    /// The rows must take the trail, for this reason.
    Declined(String),
    /// The sink stopped before its commit, and may take another offer.
    Interrupted,
    /// The sink does not run in this process, or makes no progress.
    Silent,
}

/// Each sink's result of the direct copy of one table.
#[derive(Debug, Default)]
pub struct DirectReport {
    pub(super) ends: Vec<(String, SinkEnd)>,
    /// The source's own reason to send the rows through the trail.
    refusal: Option<String>,
}

/// The way in which a source continues after an offer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DirectOutcome {
    /// The table counts as read.
    Finished {
        /// False if no sink has asked for the rows.
        is_read: bool,
        /// The sinks that need a baseline of the table.
        missed: Vec<String>,
    },
    /// The rows must take the trail, for this reason.
    Declined(String),
    /// No sink has committed the rows, and one may take another offer.
    Interrupted,
    /// No sink responds, so all remaining tables take the trail.
    Unanswered,
}

impl DirectReport {
    /// Adds the source's own reason to send the table through the trail.
    #[must_use]
    pub fn declined(self, reason: String) -> Self {
        Self { refusal: Some(reason), ..self }
    }

    pub(super) fn note(&mut self, sink: String, end: SinkEnd) {
        self.ends.push((sink, end));
    }

    /// Returns the first reason that the rows must take the trail.
    pub(super) fn refusal(&self) -> Option<&String> {
        let of_sink = self.ends.iter().find_map(|(_, end)| match end {
            SinkEnd::Declined(reason) => Some(reason),
            _ => None,
        });
        self.refusal.as_ref().or(of_sink)
    }

    pub(super) fn has(&self, end: &SinkEnd) -> bool {
        self.ends.iter().any(|(_, own)| own == end)
    }

    pub(super) fn outcome(&self) -> DirectOutcome {
        // One refusal sends the table through the trail for all sinks. Only the trail can report a bad row, or
        // replace a target's earlier rows under the usual guards.
        if let Some(reason) = self.refusal() {
            return DirectOutcome::Declined(reason.clone());
        }

        let is_read = self.has(&SinkEnd::Copied);
        if !is_read && self.has(&SinkEnd::Interrupted) {
            return DirectOutcome::Interrupted;
        }
        if !is_read && !self.has(&SinkEnd::Unwanted) {
            return DirectOutcome::Unanswered;
        }

        let absent = self
            .ends
            .iter()
            .filter(|(_, end)| matches!(end, SinkEnd::Interrupted | SinkEnd::Silent));
        DirectOutcome::Finished { is_read, missed: absent.map(|(sink, _)| sink.clone()).collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_finished_only_if_every_sink_has_it_or_gets_a_baseline() {
        use SinkEnd::{Copied, Interrupted, Silent, Unwanted};
        let finished = |is_read, missed: &[&str]| DirectOutcome::Finished {
            is_read,
            missed: missed.iter().map(|sink| (*sink).to_owned()).collect(),
        };
        let declined = || SinkEnd::Declined("rows".to_owned());

        for (a, b, expected) in [
            (Copied, Copied, finished(true, &[])),
            (Copied, Unwanted, finished(true, &[])),
            (Unwanted, Unwanted, finished(false, &[])),
            (Copied, Interrupted, finished(true, &["b"])),
            (Silent, Copied, finished(true, &["a"])),
            (Silent, Unwanted, finished(false, &["a"])),
            (Unwanted, Interrupted, DirectOutcome::Interrupted),
            (Silent, Interrupted, DirectOutcome::Interrupted),
            (Silent, Silent, DirectOutcome::Unanswered),
            (Copied, declined(), DirectOutcome::Declined("rows".to_owned())),
        ] {
            let ends = vec![("a".to_owned(), a), ("b".to_owned(), b)];
            let report = DirectReport { ends, refusal: None };
            assert_eq!(report.outcome(), expected, "{report:?}");
        }
    }
}
