//! The service that hosts the database, and the administrator's steps that differ between services.

use crate::client::sql::{self, remedy};
use crate::client::{Connection, Failure};

/// The values of `SERVERPROPERTY('EngineEdition')` in Azure.
const AZURE_DATABASE: i64 = 5;
const AZURE_INSTANCE: i64 = 8;

/// The service that hosts a database.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Platform {
    SelfManaged,
    /// Azure SQL Database, which has no SQL Server Agent and cannot switch between databases.
    AzureDatabase,
    /// Azure SQL Managed Instance.
    AzureInstance,
    AmazonRds,
    CloudSql,
}

impl Platform {
    pub(crate) async fn read(connection: &mut Connection) -> Result<Self, Failure> {
        let row = connection.if_allowed(sql::PLATFORM).await?;
        let number = |index| row.as_ref().and_then(|row| row.number(index));
        Ok(match number(0) {
            Some(AZURE_DATABASE) => Self::AzureDatabase,
            Some(AZURE_INSTANCE) => Self::AzureInstance,
            _ if number(1).is_some() => Self::AmazonRds,
            _ if number(2).is_some() => Self::CloudSql,
            _ => Self::SelfManaged,
        })
    }

    /// Guesses the platform from the host name, for errors that precede a login.
    pub(crate) fn of_host(host: &str) -> Self {
        match host.to_lowercase().ends_with(".database.windows.net") {
            true => Self::AzureDatabase,
            false => Self::SelfManaged,
        }
    }

    /// Returns `statements` as a script that an administrator runs in `database`.
    pub(crate) fn script(
        self,
        database: &str,
        statements: impl IntoIterator<Item = String>,
    ) -> Vec<String> {
        let mut script = Vec::from_iter(statements);
        match script.first_mut() {
            Some(first) if self == Self::AzureDatabase => {
                first.insert_str(0, &remedy::connection_comment(database));
            }
            _ => script.insert(0, remedy::select_database(database)),
        }
        script
    }

    /// Returns the statement that enables change data capture in a database.
    pub(crate) fn enable_database(self, database: &str) -> String {
        match self {
            Self::AmazonRds => remedy::enable_through("rds_cdc_enable_db", database),
            Self::CloudSql => remedy::enable_through("gcloudsql_cdc_enable_db", database),
            _ => remedy::ENABLE_DATABASE.to_owned(),
        }
    }

    /// Returns the advice to show before the SQL that restarts a stopped capture job, such as
    /// "start SQL Server Agent …, and". The caller completes the sentence.
    pub(crate) const fn before_job_start(self) -> &'static str {
        match self {
            Self::SelfManaged => {
                "start SQL Server Agent if it is stopped (in a container, set \
                 MSSQL_AGENT_ENABLED=true), and"
            }
            _ => "look for the cause in sys.dm_cdc_errors, and",
        }
    }

    /// Returns the statement that makes the capture job scan the log.
    pub(crate) const fn start_job(self) -> &'static str {
        match self {
            Self::AzureDatabase => remedy::SCAN,
            _ => remedy::START_JOB,
        }
    }

    /// Returns instructions for raising `max text repl size` on a cloud service that forbids
    /// `sp_configure`. Returns `None` on other platforms.
    pub(crate) const fn text_limit_step(self) -> Option<&'static str> {
        match self {
            Self::AmazonRds => {
                Some("set max text repl size (b) to 2147483647 in the instance's parameter group")
            }
            Self::CloudSql => Some("set the database flag max text repl size (b) to -1"),
            _ => None,
        }
    }
}
