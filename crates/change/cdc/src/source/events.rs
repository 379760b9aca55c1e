//! Events that a source has handled, so that nobody needs to act (rule U12). A task lists its recent
//! events in one fact (a named value in its status), which the worker removes from the status and stores. No I/O.

use std::time::UNIX_EPOCH;

use highwater_connector::Fact;
use highwater_connector::text::hide_row_data;
use serde::{Deserialize, Serialize};

const KEPT_EVENTS: usize = 50;

/// The number of recoveries that other events do not displace. One recovery can read many tables.
const KEPT_RECOVERIES: usize = 10;

const MAX_CHARACTERS: usize = 500;

/// One event. The worker stores it in this form.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HandledEvent {
    /// The time in microseconds since the Unix epoch.
    pub at_us: i64,
    /// Whether it begins an automatic recovery.
    pub is_recovery: bool,
    /// One line without row values.
    pub what: String,
}

impl HandledEvent {
    /// Returns an event that happens now.
    pub fn now(what: &str) -> Self {
        let at_us = UNIX_EPOCH.elapsed().unwrap_or_default().as_micros();
        let text = hide_row_data(what);
        let line = text.chars().map(|it| if it.is_control() { ' ' } else { it });

        Self {
            at_us: at_us.try_into().unwrap_or_default(),
            is_recovery: false,
            what: line.take(MAX_CHARACTERS).collect(),
        }
    }

    /// Returns an automatic recovery that begins now.
    pub fn recovery(what: &str) -> Self {
        Self { is_recovery: true, ..Self::now(what) }
    }

    /// Reads one line of the fact.
    pub fn parse(line: &str) -> Option<Self> {
        let (at_us, rest) = line.split_once(' ')?;
        let (is_recovery, what) = rest.split_once(' ')?;

        Some(Self {
            at_us: at_us.parse().ok()?,
            is_recovery: is_recovery.parse().ok()?,
            what: what.to_owned(),
        })
    }

    /// Formats the event as one line of the fact. Unlike JSON, a line has no escapes
    /// that would keep the worker from recognising a secret.
    fn line(&self) -> String {
        format!("{} {} {}", self.at_us, self.is_recovery, self.what)
    }
}

/// A bounded list of events, oldest first.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RecentEvents(Vec<HandledEvent>);

impl RecentEvents {
    /// The name of the fact, which has one event on each line.
    pub const FACT: &str = "events";

    /// Adds an event. Returns false if the list already has it.
    pub fn add(&mut self, event: HandledEvent) -> bool {
        if self.0.contains(&event) {
            return false;
        }

        self.0.push(event);
        if self.0.len() > KEPT_EVENTS {
            // Remove the oldest event, but skip recoveries unless there are more than `KEPT_RECOVERIES` of them.
            let has_surplus_recoveries =
                self.0.iter().filter(|it| it.is_recovery).count() > KEPT_RECOVERIES;
            let oldest = self.0.iter().position(|it| has_surplus_recoveries || !it.is_recovery);
            self.0.remove(oldest.unwrap_or_default());
        }
        true
    }

    /// Returns the events, oldest first.
    pub fn as_slice(&self) -> &[HandledEvent] {
        &self.0
    }

    /// Returns the fact, unless there are no events.
    pub fn fact(&self) -> Option<Fact> {
        if self.0.is_empty() {
            return None;
        }

        let lines: Vec<_> = self.0.iter().map(HandledEvent::line).collect();
        Some((Self::FACT, lines.join("\n")))
    }
}

#[cfg(test)]
mod tests {
    use highwater_connector::text::row_data;

    use super::*;

    #[test]
    fn an_event_is_one_line_without_row_values() {
        let event = HandledEvent::now(&format!("table a\nb has {}", row_data("4111")));

        assert!(event.what.starts_with("table a b has") && !event.what.contains("4111"));
        assert_eq!(HandledEvent::parse(&event.line()), Some(event));
    }

    #[test]
    fn many_events_do_not_displace_a_recovery() {
        let mut events = RecentEvents::default();
        let recovery = HandledEvent::recovery("started over");
        assert!(events.add(recovery.clone()));
        for table in 0..1_000 {
            events.add(HandledEvent::now(&table.to_string()));
        }

        assert!(!events.add(recovery));
        assert_eq!(events.as_slice().len(), KEPT_EVENTS);
        assert_eq!(events.as_slice()[1].what, "951");
    }
}
