//! Queries for the redo logs that the control file lists.

use highwater_oracle::{LogPlace, LogQuery, RedoLog, RedoThread, Scn, SessionError};

use crate::cells::Cells;
use crate::link::Link;
use crate::statement::Statement;

/// Lists the redo logs that match `query`.
///
/// Online logs are queried before archived logs. A log that is archived and overwritten between the
/// two queries is therefore still found.
pub(crate) fn logs(
    link: &mut Link,
    query: &LogQuery,
    resetlogs: Scn,
) -> Result<Vec<RedoLog>, SessionError> {
    let mut logs = if query.with_online { online(link)? } else { Vec::new() };
    logs.retain(|log| log.next > query.from && log.first <= query.to);
    logs.extend(archived(link, query, resetlogs)?);
    Ok(logs)
}

fn online(link: &mut Link) -> Result<Vec<RedoLog>, SessionError> {
    let usable = "V$LOGFILE WHERE TYPE = 'ONLINE' AND (STATUS IS NULL OR STATUS NOT IN ('INVALID', 'DELETED'))";
    let members = link.list_dynamic_view(Statement::select("GROUP#, MEMBER", usable), |row| {
        Ok((row.text()?, row.text()?))
    })?;
    let written = "V$LOG WHERE STATUS IN ('CURRENT', 'ACTIVE', 'INACTIVE')";
    let query = Statement::select(
        "GROUP#, STATUS, THREAD#, SEQUENCE#, FIRST_CHANGE#, NEXT_CHANGE#",
        written,
    );
    let logs = link.list_dynamic_view(query, |row| {
        let group = row.text()?;
        let is_current = row.is("CURRENT")?;
        let thread = RedoThread(row.number()?);
        let sequence = row.number()?;
        let first = row.scn()?;
        // Each release reports a different end SCN for the current log.
        let next = if is_current { Scn::MAX } else { row.scn()? };
        let name =
            members.iter().filter(|(of, _)| *of == group).map(|(_, member)| member.clone()).min();
        let place = LogPlace::Online;
        let begins_dictionary = false;
        let ends_dictionary = false;
        Ok(name.map(|name| RedoLog {
            thread,
            sequence,
            first,
            next,
            name,
            place,
            begins_dictionary,
            ends_dictionary,
        }))
    })?;
    Ok(logs.into_iter().flatten().collect())
}

fn archived(
    link: &mut Link,
    query: &LogQuery,
    resetlogs: Scn,
) -> Result<Vec<RedoLog>, SessionError> {
    let columns = "THREAD#, SEQUENCE#, FIRST_CHANGE#, NEXT_CHANGE#, NAME, DELETED, STATUS, DICTIONARY_BEGIN, \
                   DICTIONARY_END";
    let from = "V$ARCHIVED_LOG WHERE DEST_ID = :1 AND RESETLOGS_CHANGE# = :2 AND NEXT_CHANGE# > :3 \
                AND FIRST_CHANGE# <= :4 AND STANDBY_DEST = 'NO'";
    let statement = Statement::select(columns, from).bind(query.destination).bind(resetlogs);
    link.list(statement.bind(query.from).bind(query.to), archived_log)
}

fn archived_log(row: &mut Cells) -> Result<RedoLog, SessionError> {
    Ok(RedoLog {
        thread: RedoThread(row.number()?),
        sequence: row.number()?,
        first: row.scn()?,
        next: row.scn()?,
        name: row.text()?,
        place: LogPlace::Archived {
            // STATUS is D for deleted and X for expired. `|` reads both columns in any case.
            is_purged: row.is("YES")? | matches!(&*row.text()?, "D" | "X"),
        },
        begins_dictionary: row.is("YES")?,
        ends_dictionary: row.is("YES")?,
    })
}
