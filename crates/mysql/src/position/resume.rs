//! Decides whether a server can continue from an offset, and from where.

use highwater_connector::{CONNECTOR_NAME, ConnectorError, ErrorKind};

use super::{Gtids, Location, Offset, Start};
use crate::error::{Result, code, start_over, while_stopped};

/// The binary log of a server.
#[derive(Clone, Debug, Default)]
pub(crate) struct ServerLog {
    pub(crate) server: String,
    /// The end of each file, oldest first.
    pub(crate) files: Vec<Location>,
    /// The transactions so far as a start position. `None` if the server cannot send by GTID.
    pub(crate) gtids: Option<Gtids>,
    /// The same for MySQL. MariaDB lists the last transaction of each server in each domain.
    pub(crate) history: Gtids,
    /// The transactions that are no longer in the files. MariaDB does not report them.
    pub(crate) purged: Gtids,
}

impl ServerLog {
    pub(crate) fn end(&self) -> Location {
        self.files.last().cloned().unwrap_or_default()
    }

    /// Returns the offset of a first start. The GTID set was read before the files, and may lack
    /// transactions that they have, so the two are never combined.
    pub(crate) fn first_offset(&self) -> Offset {
        let has_gtids = self.gtids.as_ref().is_some_and(|it| !it.is_empty());
        Offset {
            server: Some(self.server.as_str().into()),
            location: (!has_gtids).then(|| self.end()),
            gtids: self.gtids.clone(),
            is_first: true,
            ..Offset::default()
        }
    }

    /// Returns where to read from. On the offset's own server that is the file position, because a
    /// start by GTID would skip transactions that were written without one.
    pub(crate) fn start(&self, offset: &Offset) -> Result<Start> {
        let gtids = offset.gtids.as_ref().filter(|_| self.gtids.is_some());
        let is_same = match &offset.server {
            Some(server) => **server == self.server,
            None => gtids.is_none_or(Gtids::is_empty),
        };
        if let Some(location) = offset.location.as_ref().filter(|_| is_same) {
            let oldest = self.files.first().cloned().unwrap_or_default();
            match self.files.iter().find(|end| end.file == location.file) {
                Some(end) if location <= end => {
                    return Ok(Start::File(location.clone(), offset.file_created));
                }
                None if *location < oldest.at(0) && gtids.is_some() => {}
                None if *location < oldest.at(0) => {
                    return Err(purged(&format!(
                        "{location} is needed, and the oldest file is {}",
                        oldest.file
                    )));
                }
                _ => {
                    return Err(reset(&format!(
                        "it has no position {location}, and ends at {}",
                        self.end()
                    )));
                }
            }
        }
        let (place, history) = (offset.place(), &self.history);
        let Some(gtids) = gtids else {
            return Err(
                self.other_server(offset, "either the offset has no GTIDs or gtid_mode is not ON")
            );
        };
        if !gtids.is_executed(history) || gtids.is_empty() && !is_same {
            return Err(match (is_same, gtids.shares_history(history)) {
                (true, _) => reset(&format!("it lacks transactions of {gtids}, and has {history}")),
                (false, true) => self.ahead(gtids),
                (false, false) => {
                    self.other_server(offset, "the two have no transaction in common")
                }
            });
        }
        if !self.purged.is_within(gtids) {
            return Err(purged(&format!("the position is {place}, and {} is purged", self.purged)));
        }
        Ok(Start::After(gtids.clone()))
    }

    fn other_server(&self, offset: &Offset, why: &str) -> ConnectorError {
        let origin =
            offset.server.as_deref().filter(|it| **it != self.server).unwrap_or("another server");
        ConnectorError::stop(
            code::OTHER_SERVER,
            ErrorKind::Position,
            format!(
                "the position {} is from {origin}; it cannot continue on {}, because {why}",
                offset.place(),
                self.server
            ),
            format!(
                "set database.hostname and database.port to the original server or its replica; or {}",
                start_over()
            ),
        )
    }

    fn ahead(&self, gtids: &Gtids) -> ConnectorError {
        let what = format!(
            "server {} lacks transactions that were already delivered: the position is {gtids}, and the server has {}",
            self.server, self.history
        );
        let remedy = format!(
            "wait if the server is still replicating; if it will never receive them, {}",
            start_over()
        );
        ConnectorError { remedy, ..ConnectorError::again(code::AHEAD, ErrorKind::Position, what) }
    }
}

pub(crate) fn purged(detail: &str) -> ConnectorError {
    ConnectorError::stop(
        code::PURGED,
        ErrorKind::Position,
        format!("the server has purged binary logs that were not read yet: {detail}"),
        format!("keep binary logs for longer, and {}", start_over()),
    )
}

pub(crate) fn reset(detail: &str) -> ConnectorError {
    ConnectorError::stop(
        code::RESET,
        ErrorKind::Position,
        format!("the binary log was reset, restored or replaced: {detail}"),
        start_over(),
    )
}

/// Returns the commands that skip the transaction that ends at `end`.
pub(crate) fn skip_to(end: &Location) -> String {
    while_stopped(&format!(
        "offsets set {CONNECTOR_NAME} file={} pos={} --allow-skip --reason 'skip one transaction'",
        end.file, end.offset
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: &str = "aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa";
    const B: &str = "bbbbbbbb-bbbb-bbbb-bbbb-bbbbbbbbbbbb";

    /// Starts a server "one" with files 3 and 4. `A` and `B` in the sets stand for UUIDs.
    fn start(server: &str, file: u32, pos: u64, [own, executed, gone]: [&str; 3]) -> &'static str {
        let set = |text: &str| text.replace('A', A).replace('B', B).parse::<Gtids>().ok();
        let log = ServerLog {
            server: "one".into(),
            files: vec![Location::new("b.000003", 500), Location::new("b.000004", 900)],
            gtids: set(executed),
            history: set(executed).unwrap_or_default(),
            purged: set(gone).unwrap_or_default(),
        };
        let location = Some(Location::new(&format!("b.{file:06}"), pos));
        let server = Some(server.into()).filter(|it: &std::sync::Arc<str>| !it.is_empty());
        match log.start(&Offset { server, location, gtids: set(own), ..Offset::default() }) {
            Ok(Start::File(..)) => "file",
            Ok(Start::After(_)) => "gtids",
            Err(error) => error.code,
        }
    }

    #[test]
    fn every_kind_of_start_has_its_own_answer() {
        for (server, file, pos, sets, expected) in [
            ("one", 3, 500, ["A:1-5", "A:1-9", ""], "file"),
            ("one", 3, 501, ["A:1-5", "A:1-9", ""], code::RESET),
            ("one", 5, 4, ["off", "off", ""], code::RESET),
            ("one", 2, 90, ["off", "off", ""], code::PURGED),
            ("one", 2, 90, ["A:1-5", "A:1-9", "A:1-5"], "gtids"),
            ("one", 2, 90, ["A:1-5", "A:1-9", "A:1-6"], code::PURGED),
            ("one", 2, 90, ["A:1-5", "A:1-4", ""], code::RESET),
            ("two", 3, 90, ["A:1-5", "A:1-5,B:1-2", ""], "gtids"),
            ("two", 3, 90, ["A:1-5", "A:1-5,B:1-2", "B:1"], code::PURGED),
            ("two", 3, 90, ["A:1-5", "A:1-4,B:1-2", ""], code::AHEAD),
            ("two", 3, 90, ["A:1-5", "B:1-9", ""], code::OTHER_SERVER),
            ("two", 3, 90, ["", "B:1-9", ""], code::OTHER_SERVER),
            ("two", 3, 90, ["off", "A:1-9", ""], code::OTHER_SERVER),
            ("two", 3, 90, ["0-1-5", "0-1-5,0-2-9", ""], "gtids"),
            ("two", 3, 90, ["0-1-5", "0-1-4,0-2-9", ""], code::AHEAD),
            ("two", 3, 90, ["0-1-5", "0-2-9", ""], code::OTHER_SERVER),
            ("", 3, 90, ["A:1-5", "A:1-9", ""], "gtids"),
            ("", 3, 90, ["off", "A:1-9", ""], "file"),
        ] {
            assert_eq!(start(server, file, pos, sets), expected, "{server} {file}:{pos} {sets:?}");
        }
    }
}
