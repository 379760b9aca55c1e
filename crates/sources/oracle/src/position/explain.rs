//! Describes a position in sentences for operators.

use super::{
    Acknowledged, CommitMark, CommitPoint, Lane, Lanes, Position, ResumePoint, StartFloor,
};
use crate::snapshot::Snapshot;

impl Position {
    /// Returns sentences that describe the position: what is acknowledged, where a restart reads
    /// and what it skips, and the remaining fields.
    pub fn explain(&self) -> Vec<String> {
        let mut said = vec![self.last_commit()];
        for lane in self.lanes.iter() {
            said.push(resume_sentence(lane));
            said.extend(lane.mark.as_ref().map(|mark| skipped(lane, mark)));
        }
        said.extend(self.floor().map(floor));
        said.extend(self.delivery_start().map(|start| format!("Commits from SCN {} on are delivered again; earlier acknowledged ones are skipped.", start.scn)));
        said.extend(self.journaled());
        said.extend(self.released());
        said.extend(self.other_fields());
        said
    }

    fn last_commit(&self) -> String {
        let Some(CommitMark { commit: CommitPoint { key, at }, acknowledged }) = self.lanes.last()
        else {
            return "No commit has been acknowledged yet.".to_owned();
        };
        let address_text = at.address.map(|address| format!(", {address}")).unwrap_or_default();
        format!(
            "The last acknowledged commit is transaction {key} at SCN {}{address_text}; {} safe.",
            at.scn,
            acknowledged_phrase(*acknowledged)
        )
    }

    fn journaled(&self) -> Option<String> {
        let journaled = &self.base.journaled;
        let (key, first) = journaled.iter().min_by_key(|(_, first)| first.scn)?;
        Some(format!(
            "Open transactions in the journal: {}; the oldest is {key}, which started at SCN {}.",
            journaled.len(),
            first.scn
        ))
    }

    fn released(&self) -> Option<String> {
        let keys: Vec<String> = self.base.released.iter().map(|key| key.to_string()).collect();
        (!keys.is_empty()).then(|| {
            format!(
                "Transactions {} were discarded as orphaned or too old. None of their changes are delivered, \
                 and a COMMIT of any of them stops the connector with CDC-7001.",
                keys.join(", ")
            )
        })
    }

    fn other_fields(&self) -> Vec<String> {
        let base = &self.base;
        let identity = base.identity;
        let mut sentences = vec![
            format!(
                "The journal is at generation {}; records of later generations were never acknowledged.",
                base.journal_generation
            ),
            format!(
                "The offset is valid only for the database with DBID {} and RESETLOGS_CHANGE# {}.",
                identity.dbid, identity.resetlogs
            ),
        ];
        let snapshot = Snapshot::read(base.snapshot.as_deref());
        sentences.extend(snapshot.map_or_else(|error| Some(error.to_string()), |it| it.explain()));
        sentences.extend(base.signal_offset.map(|offset| {
            format!("Signals up to offset {offset} of the signal topic have been processed.")
        }));
        sentences.extend(
            base.snapshot_pending
                .as_ref()
                .map(|tables| format!("These tables are waiting for a snapshot: {tables}.")),
        );
        sentences.extend(base.skipped_from.map(|scn| {
            format!("Changes from SCN {scn} were skipped; the next start reports the gap.")
        }));
        sentences.extend((!base.extras.is_empty()).then(|| {
            let fields: Vec<&str> = base.extras.keys().map(String::as_str).collect();
            format!("Fields unknown to this release are preserved: {}.", fields.join(", "))
        }));
        sentences
    }
}

fn thread_phrase(lane: &Lane) -> String {
    match lane.thread {
        Lanes::UNNAMED => "the redo thread".to_owned(),
        thread => format!("redo thread {thread}"),
    }
}

fn acknowledged_phrase(acknowledged: Acknowledged) -> String {
    match acknowledged {
        Acknowledged::First { changes, of: None } => format!("the first {changes} changes are"),
        Acknowledged::First { changes, of: Some(of) } if changes < of => {
            format!("{changes} of {of} changes are")
        }
        Acknowledged::First { of: Some(1), .. } => "its 1 change is".to_owned(),
        Acknowledged::First { of: Some(of), .. } => format!("all {of} changes are"),
        Acknowledged::All => "all changes are".to_owned(),
    }
}

fn resume_sentence(lane: &Lane) -> String {
    let thread = thread_phrase(lane);
    match lane.resume {
        ResumePoint { scn, address: Some(address) } => format!(
            "After a restart, {thread} is read from address {address}, inclusive; SCN {scn} is used to find \
             the log."
        ),
        ResumePoint { scn, address: None } => {
            format!("After a restart, {thread} is read from SCN {scn}.")
        }
    }
}

fn skipped(lane: &Lane, mark: &CommitMark) -> String {
    let CommitMark { commit, acknowledged } = mark;
    let ending = match acknowledged {
        Acknowledged::First { changes, .. } if !acknowledged.is_all() => {
            format!("along with the first {changes} changes of that transaction")
        }
        _ => "along with that transaction".to_owned(),
    };
    format!(
        "Commits that {} wrote before transaction {} (SCN {}) are skipped, {ending}. All later commits are \
         delivered, even those with a lower SCN.",
        thread_phrase(lane),
        commit.key,
        commit.at.scn
    )
}

fn floor(floor: &StartFloor) -> String {
    let open: Vec<String> = floor.open.iter().map(|key| key.to_string()).collect();
    let open = if open.is_empty() { "none".to_owned() } else { open.join(", ") };
    format!(
        "The connector first started at SCN {}. Until the first commit is acknowledged, commits before that \
         SCN are skipped, and changes before it are kept only if their transaction was open at SCN {} \
         ({open}) or began later.",
        floor.scn, floor.open_scn
    )
}

#[cfg(test)]
mod tests;
