//! Opens the replication and catalog connections, and identifies the server.

use highwater_connector::remedy::RESTART;
use highwater_connector::{CONNECTOR_NAME, ConnectorError, Retry, advice};

use crate::catalog::Catalog;
use crate::client::replication_connection::{QueryError, Session};
use crate::error::{code, sqlstate, unreadable};
use crate::offset::StoredOffset;
use crate::preflight::start_decision::Server;
use crate::settings::Settings;

/// The replication and catalog connections, and the server's identity.
pub(crate) struct Connections {
    pub(crate) session: Session,
    pub(crate) catalog: Catalog,
    pub(crate) server: Server,
}

impl Connections {
    /// Opens both connections and identifies the server.
    ///
    /// # Errors
    /// When the server is unreachable or rejects a connection.
    pub(crate) async fn open(settings: &Settings) -> Result<Self, ConnectorError> {
        let mut session = Session::connect(&settings.login).await?;
        let server = identify(&mut session).await?;
        let catalog = Catalog::connect(&settings.login).await?;
        Ok(Self { session, catalog, server })
    }

    /// Opens the connections of a task. If the database of its `stored` offset no longer exists, the
    /// remedy also covers a restore that has dropped it.
    ///
    /// # Errors
    /// When the server is unreachable or rejects a connection.
    pub(crate) async fn reopen(
        settings: &Settings,
        stored: Option<&StoredOffset>,
    ) -> Result<Self, ConnectorError> {
        let database = stored.and_then(|offset| offset.database.as_ref());

        Self::open(settings).await.map_err(|mut error| {
            if error.code == code::CONFIG && database == Some(&settings.login.database) {
                error.remedy = advice!(
                    "{}, then {RESTART}; or, if a dump is being restored, wait for its end and run \
                     <command>highwater pipeline recover {CONNECTOR_NAME}</command>",
                    error.remedy
                );
            }
            error
        })
    }
}

/// Runs `IDENTIFY_SYSTEM`, and reads the history of the current timeline.
async fn identify(session: &mut Session) -> Result<Server, ConnectorError> {
    let rows = session.query("IDENTIFY_SYSTEM").await?;
    let mut fields = rows.into_iter().next().unwrap_or_default().into_iter().flatten();
    let mut next =
        || fields.next().ok_or_else(|| unreadable("IDENTIFY_SYSTEM returned too few columns"));
    let system_id = next()?;
    let timeline = next()?;
    let wal_end = next()?;
    let database = next()?;
    let timeline = timeline.parse().map_err(|_| {
        unreadable(
            "IDENTIFY_SYSTEM returned a timeline that is not a \
         number",
        )
    })?;
    let wal_end = wal_end
        .parse()
        .map_err(|error: crate::offset::lsn::LsnError| unreadable(error.to_string()))?;
    let history = if timeline > 1 { history(session, timeline).await? } else { Vec::new() };
    Ok(Server { system_id, timeline, wal_end, database, history })
}

/// Reads a timeline's history file. The result is empty if the server lacks the file or refuses it.
async fn history(
    session: &mut Session,
    timeline: u32,
) -> Result<Vec<crate::preflight::timeline::TimelineSwitch>, ConnectorError> {
    match session.query(&format!("TIMELINE_HISTORY {timeline}")).await {
        Ok(rows) => {
            let file = rows.into_iter().next().and_then(|row| row.into_iter().nth(1)).flatten();
            Ok(crate::preflight::timeline::parse(&file.unwrap_or_default()))
        }
        Err(QueryError::Refused(error)) if error.sqlstate == sqlstate::UNDEFINED_FILE => {
            Ok(Vec::new())
        }
        // Azure refuses the command. Without the history, a position on another timeline is rejected.
        Err(error @ QueryError::Refused(_)) => match ConnectorError::from(error) {
            error if error.retry == Retry::Backoff => Err(error),
            _ => Ok(Vec::new()),
        },
        Err(error) => Err(error.into()),
    }
}
