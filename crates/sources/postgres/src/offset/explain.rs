//! Explains a stored offset to an operator.

use crate::offset::{Partial, State, StoredOffset};

const UNFINISHED: &str =
    "The snapshot is unfinished; it resumes after the last row written to the log.";

impl StoredOffset {
    /// Returns sentences that say what was delivered, what will be delivered, and which slot the
    /// offset belongs to.
    pub(crate) fn explain(&self) -> Vec<String> {
        let mut sentences = match self.state {
            State::Intent => {
                vec![
                    "The next start creates the replication slot; nothing has been read yet."
                        .to_owned(),
                ]
            }
            State::Snapshot => vec![UNFINISHED.to_owned(), self.explain_position()],
            State::SnapshotOnly => vec![UNFINISHED.to_owned()],
            State::Complete => {
                vec!["The snapshot is complete, and no changes are read.".to_owned()]
            }
            State::Streaming => vec![self.explain_position()],
        };
        sentences.extend(self.explain_slot());
        sentences
    }

    fn explain_position(&self) -> String {
        let whole = format!(
            "Every transaction whose commit record starts before LSN {} has been delivered, and all later \
             ones will be delivered",
            self.lsn
        );
        match self.partial {
            None => format!("{whole}."),
            Some(Partial { commit_lsn, event_index }) => {
                format!(
                    "{whole}, except for the first {event_index} events of the transaction at {commit_lsn}."
                )
            }
        }
    }

    fn explain_slot(&self) -> Option<String> {
        let slot = self.slot.as_ref()?;
        let database = self.database.as_ref().map(|name| format!(" of database {name}"));
        let server =
            self.system_id.as_ref().map(|id| format!(" on the server with identifier {id}"));
        Some(format!(
            "The offset is valid only for slot {slot}{}{}.",
            database.unwrap_or_default(),
            server.unwrap_or_default()
        ))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn explain(offset: Value) -> Vec<String> {
        StoredOffset::read(&serde_json::from_value(offset).unwrap()).unwrap().explain()
    }

    #[test]
    fn partly_delivered_transaction_is_explained() {
        let said = explain(json!({
            "v": 1, "state": "streaming", "slot": "hw", "system_id": "7301", "database": "shop",
            "lsn": "0/1A2B3C8", "commit_lsn": "0/1A2B400", "event_index": 3,
        }));
        assert_eq!(
            said,
            [
                "Every transaction whose commit record starts before LSN 0/1A2B3C8 has been delivered, and \
                 all later ones will be delivered, except for the first 3 events of the transaction at \
                 0/1A2B400.",
                "The offset is valid only for slot hw of database shop on the server with identifier 7301.",
            ]
        );
    }

    #[test]
    fn intent_is_explained() {
        let said = explain(json!({"v": 1, "state": "intent"}));
        assert_eq!(
            said,
            ["The next start creates the replication slot; nothing has been read yet."]
        );
    }
}
