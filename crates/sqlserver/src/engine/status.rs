//! The status of a running task.

use highwater_cdc::task::now_us;
use highwater_connector::Fact;

use super::Engine;
use crate::preflight::stopped_job;
use crate::server::NO_TLS;

const MAX_WARNINGS: usize = 50;

/// The task's current activity (rule U4).
#[derive(Clone, Debug, Default)]
pub(crate) struct Status {
    pub(crate) activity: String,
    pub(crate) facts: Vec<Fact>,
}

impl Engine {
    /// Logs a warning, and keeps it in the status until the task restarts.
    pub(super) fn warn(&mut self, warning: String) {
        tracing::warn!("{warning}");
        self.notices.retain(|it| *it != warning);
        self.notices.push(warning);
    }

    pub(super) fn report(&self) {
        let (lsn, database) = (self.offset.lsn, &self.session.database);
        let committed = self.offset.anchor.map(|it| self.session.clock.utc(it.time));
        let age = committed.map(|time| (now_us() - time).max(0) / 1_000_000);
        let stall = self.stall.as_ref().map(|why| stopped_job(database, why).what);
        let mut facts = vec![("commit_lsn", lsn.to_string()), ("database", database.name.clone())];
        let mut activity = match (age.filter(|_| self.has_backlog), &stall) {
            _ if !self.streams() => "snapshot.mode=initial_only reads no changes".to_owned(),
            (Some(seconds), _) => {
                facts.push(("lag_seconds", seconds.to_string()));
                format!("reading changes at LSN {lsn}, committed {seconds} s ago")
            }
            (None, Some(stall)) => format!("no changes arrive after LSN {lsn}, because {stall}"),
            (None, None) => format!("waiting for changes after LSN {lsn}"),
        };
        facts.extend(age.map(|seconds| ("last_commit_seconds", seconds.to_string())));
        if let Some((table, job)) = self.next_job() {
            let reading = self.offset.reading.as_ref().filter(|it| it.table == *table);
            let rows = reading.map_or(0, |it| it.rows);
            let left = self.state.waiting().count().saturating_sub(1);
            activity += &format!("; snapshot of {table}: {rows} rows, {left} more tables");
            activity.extend(self.obstacle(table, job).map(|it| format!(", waiting {it}")));
            activity.extend(self.state.header().is_paused.then_some(", paused by a signal"));
            facts.extend([("snapshot_table", table.clone()), ("snapshot_rows", rows.to_string())]);
        }
        let stale = self.state.tables().iter().filter_map(|(name, table)| {
            Some(format!("{name} is stale until it is read again: {}", table.stale_reason()?))
        });
        let warnings = stall
            .into_iter()
            .chain(self.session.connection.is_downgraded.then(|| NO_TLS.to_owned()))
            .chain(self.output.topics.warnings())
            .chain(stale)
            .chain(self.warnings.iter().chain(&self.notices).cloned());
        let warnings: Vec<String> = warnings.take(MAX_WARNINGS).collect();
        match warnings.len() {
            0 => {}
            1 => activity += "; 1 warning",
            count => activity += &format!("; {count} warnings"),
        }
        facts.extend((!warnings.is_empty()).then(|| ("warnings", warnings.join("\n"))));
        self.channels.status.send_replace(Status { activity, facts });
    }
}
