//! Test databases on one simulated SQL Server, whose capture job scans the log at every commit.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};

use highwater_testkit::SqlServerDouble;
use tiberius::{AuthMethod, Client, Config, EncryptionLevel, Row};
use tokio::net::TcpStream;
use tokio_util::compat::{Compat, TokioAsyncWriteCompatExt as _};

const PASSWORD: &str = SqlServerDouble::PASSWORD;

/// A database with CDC, and an administrator's connection to it.
pub(crate) struct TestDatabase {
    name: String,
    client: Client<Compat<TcpStream>>,
}

impl TestDatabase {
    pub(crate) async fn new() -> Self {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let socket =
            TcpStream::connect(("127.0.0.1", SqlServerDouble::shared().port)).await.unwrap();
        socket.set_nodelay(true).unwrap();
        let mut config = Config::new();
        config.authentication(AuthMethod::sql_server("sa", PASSWORD));
        config.encryption(EncryptionLevel::NotSupported);
        config.command_timeout(None);
        let client = Client::connect(config, socket.compat_write()).await.unwrap();
        let name = format!("shop{}", NEXT.fetch_add(1, Ordering::Relaxed));
        let mut database = Self { name: name.clone(), client };
        database
            .run(&format!("EXEC sim.switch 'capture_interval', '0'; CREATE DATABASE {name}"))
            .await;
        database.run(&format!("USE {name}")).await;
        database.run("EXEC sys.sp_cdc_enable_db").await;
        database
    }

    pub(crate) async fn run(&mut self, sql: &str) -> Vec<Row> {
        let rows = async { self.client.simple_query(sql).await?.into_first_result().await };
        rows.await.unwrap_or_else(|error| panic!("{error} in {sql}"))
    }

    pub(crate) async fn enable(&mut self, table: &str, instance: &str) {
        self.run(&format!(
            "EXEC sys.sp_cdc_enable_table @source_schema = N'dbo', @source_name = N'{table}', \
             @role_name = NULL, @capture_instance = N'{instance}'; EXEC sys.sp_cdc_scan"
        ))
        .await;
    }

    pub(crate) fn properties(&self, more: &[(&str, &str)]) -> BTreeMap<String, String> {
        let port = SqlServerDouble::shared().port.to_string();
        let login = [
            ("database.hostname", "127.0.0.1"),
            ("database.port", &port),
            ("database.user", "sa"),
            ("database.password", PASSWORD),
            ("database.names", &self.name),
            ("driver.encrypt", "disable"),
            ("topic.prefix", "shop"),
            ("poll.interval.ms", "10"),
        ];
        login.iter().chain(more).map(|(key, value)| ((*key).into(), (*value).into())).collect()
    }
}
