//! Parses timeline histories, and checks whether a position belongs to one.

use crate::offset::lsn::Lsn;

/// A timeline switch: one line of a history file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct TimelineSwitch {
    /// The timeline that ended.
    pub(crate) timeline: u32,
    /// The LSN of the switch.
    pub(crate) at: Lsn,
}

/// Parses a timeline history file. Each line has a timeline, an LSN and a reason; other lines are
/// ignored as comments.
pub(crate) fn parse(file: &str) -> Vec<TimelineSwitch> {
    file.lines().filter_map(switch).collect()
}

fn switch(line: &str) -> Option<TimelineSwitch> {
    let mut fields = line.split_whitespace();
    Some(TimelineSwitch {
        timeline: fields.next()?.parse().ok()?,
        at: fields.next()?.parse().ok()?,
    })
}

/// The result of checking whether a stored WAL position is part of a server's timeline history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TimelineAncestry {
    /// The position is part of the history.
    Same,
    /// The server switched away from the position's timeline at this LSN, before reaching the
    /// position.
    ForkedAt(Lsn),
    /// The position's timeline is not in the server's history.
    Stranger,
}

/// Checks whether a WAL position on `timeline` is part of the history of a server whose timeline is
/// `current`.
pub(crate) fn timeline_ancestry(
    timeline: u32,
    position: Lsn,
    current: u32,
    history: &[TimelineSwitch],
) -> TimelineAncestry {
    if timeline == current {
        return TimelineAncestry::Same;
    }
    match history.iter().find(|switch| switch.timeline == timeline) {
        Some(switch) if position <= switch.at => TimelineAncestry::Same,
        Some(switch) => TimelineAncestry::ForkedAt(switch.at),
        None => TimelineAncestry::Stranger,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_history_file_is_read() {
        let file = "1\t0/3000060\tno recovery target specified\n\n# note\n2\t0/5000000\tbefore x\n";
        let at = |timeline, at| TimelineSwitch { timeline, at: Lsn(at) };
        assert_eq!(parse(file), [at(1, 0x300_0060), at(2, 0x500_0000)]);
    }

    #[test]
    fn a_position_belongs_to_the_history_up_to_the_switch() {
        let history = [
            TimelineSwitch { timeline: 1, at: Lsn(100) },
            TimelineSwitch { timeline: 2, at: Lsn(200) },
        ];
        assert_eq!(timeline_ancestry(3, Lsn(900), 3, &history), TimelineAncestry::Same);
        assert_eq!(timeline_ancestry(1, Lsn(100), 3, &history), TimelineAncestry::Same);
        assert_eq!(
            timeline_ancestry(1, Lsn(101), 3, &history),
            TimelineAncestry::ForkedAt(Lsn(100))
        );
        assert_eq!(timeline_ancestry(4, Lsn(1), 3, &history), TimelineAncestry::Stranger);
    }
}
