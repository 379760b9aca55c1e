//! The factory for database sessions.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use highwater_connector::Finding;
use highwater_connector::definitions::{Definitions, Detail};
use highwater_oracle::mining::topology::Topology;
use highwater_oracle::position::Position;
use highwater_oracle::settings::{DatabaseSettings, QuerySettings, Settings};
use highwater_oracle::{RedoProfile, Session, SessionError, Sessions};

use crate::link::Login;
use crate::session::DriverSession;
use crate::{doctor, redo_sample};

/// Opens sessions with Oracle databases.
#[derive(Debug, Default)]
pub struct Driver {
    /// A counter of connection threads ([`Login::threads`]) for each user and database. Each has
    /// its own thread limit, so a hung database does not block connections to other databases.
    threads: Mutex<BTreeMap<String, Arc<()>>>,
}

impl Driver {
    pub(crate) fn login(&self, database: &DatabaseSettings, queries: &QuerySettings) -> Login {
        let mut all = self.threads.lock().unwrap_or_else(PoisonError::into_inner);
        // Forget the counters that only this map still holds.
        all.retain(|_, threads| Arc::strong_count(threads) > 1);
        let threads = Arc::clone(all.entry(format!("{database:?}")).or_default());
        Login { database: database.clone(), queries: queries.clone(), threads }
    }
}

impl Sessions for Driver {
    fn open(
        &self,
        database: &DatabaseSettings,
        queries: &QuerySettings,
    ) -> Result<Box<dyn Session>, SessionError> {
        Ok(Box::new(DriverSession::open(self.login(database, queries))?))
    }

    fn examine(
        &self,
        settings: &Settings,
        stored: Option<&Position>,
        time_limit: Duration,
    ) -> Result<Vec<Finding>, SessionError> {
        doctor::examine(
            self.login(&settings.database, &settings.queries),
            settings,
            stored,
            time_limit,
        )
    }

    fn definitions(
        &self,
        settings: &Settings,
        detail: Detail,
    ) -> Result<Option<Definitions>, SessionError> {
        let login = self.login(&settings.database, &settings.queries);
        crate::definitions::read(&login, settings, detail).map(Some)
    }

    fn redo_profile(
        &self,
        settings: &Settings,
        topology: &Topology,
        time_limit: Duration,
    ) -> Result<RedoProfile, SessionError> {
        redo_sample::profile(
            &self.login(&settings.database, &settings.queries),
            topology,
            time_limit,
        )
    }
}
