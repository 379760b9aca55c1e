//! Plans for the built-in sources.

use std::sync::Arc;

use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::Kinds;
use highwater_pipeline_traits::server::configs::patched;

use crate::source::plan::{SourceConfigBuilder, SourceRequest};

pub(crate) fn kinds() -> Kinds {
    let driver = Arc::new(highwater_oracle_driver::Driver::default());
    let mut kinds = Kinds::default();
    kinds.add_source(Arc::new(highwater_postgres::PostgresConnector::new()));
    kinds.add_source(Arc::new(highwater_mysql::MySqlConnector::default()));
    kinds.add_source(Arc::new(highwater_sqlserver::SqlServerConnector::default()));
    kinds.add_source(Arc::new(highwater_oracle::OracleConnector::new(driver)));
    kinds
}

/// Plans the source for the arguments of `highwater capture`.
pub(crate) fn plan(arguments: &[&str]) -> Result<SourceConfigBuilder, CommandError> {
    let list = |flag: &str| -> Vec<String> {
        let pairs = arguments.windows(2).filter(|pair| pair[0] == flag);
        pairs.flat_map(|pair| pair[1].split(',')).map(str::to_owned).collect()
    };
    let request = SourceRequest {
        url: arguments[0].to_owned(),
        tables: list("--tables"),
        exclude_tables: list("--exclude-tables"),
        exclude_columns: list("--exclude-columns"),
        reveal_columns: list("--reveal-columns"),
        name: list("--name").pop(),
        settings: patched(&list("--set"), &[])?,
        allows_table_topics: arguments.contains(&"--print"),
    };
    SourceConfigBuilder::new(&request, &kinds(), &|_| None)
}
