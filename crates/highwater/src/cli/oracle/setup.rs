//! `highwater oracle setup-sql` and `check`, which a DBA runs before a connector or server exists.

use std::path::Path;
use std::time::Duration;

use highwater_connector::{ConnectorError, Finding, Problem};
use highwater_oracle::mining::MiningError;
use highwater_oracle::settings::{Settings, definition, own_properties};
use highwater_oracle::{OracleError, Sessions as _, try_first_start};
use highwater_oracle_driver::{Driver, Platform, Setup};
use highwater_pipeline_traits::error::{CommandError, listed};

use crate::cli::args::oracle::{PlatformArgument, SetupSql};
use crate::cli::connector::configs::{declared, default_connector_name};
use crate::cli::doctor;
use crate::cli::local_access::local_secrets;
use crate::output::{self, Output};
use crate::server::report;

/// Timeout of `highwater oracle check`.
const CHECK_TIMEOUT: Duration = Duration::from_mins(10);

pub(crate) fn script(output: Output, arguments: &SetupSql) -> Result<(), CommandError> {
    let script = setup(arguments)?.script();
    Ok(output::result(output, &serde_json::json!({ "script": script }), &script)?)
}

fn setup(arguments: &SetupSql) -> Result<Setup, CommandError> {
    let platform = match arguments.platform {
        PlatformArgument::Onprem => Platform::OnPremises,
        PlatformArgument::Rds => Platform::Rds,
    };
    // Amazon RDS gives no access to the root container.
    let is_common = !arguments.non_cdb && platform != Platform::Rds;
    let user =
        arguments.user.as_deref().unwrap_or(if is_common { "c##cdc" } else { "cdc" }).to_owned();
    if !is_common && !arguments.pdbs.is_empty() {
        return Err(CommandError::usage(
            "--pdbs requires the root of a container database (CDB)".to_owned(),
        ));
    }

    if is_common != user.to_ascii_lowercase().starts_with("c##") {
        output::note(
            "a user name must begin with C## in the root of a container database, and must not elsewhere, \
             unless COMMON_USER_PREFIX sets another prefix",
        );
    }
    Ok(Setup { user, platform, is_common, pdbs: arguments.pdbs.clone() })
}

/// Runs `highwater oracle check`. Blocks on the database, which is acceptable because this thread
/// has no other work.
pub(crate) fn check(output: Output, file: &Path) -> Result<(), CommandError> {
    let connector = declared(file, default_connector_name(file))?;
    let own = own_properties(&connector.properties);
    let usage = |problems: Vec<Problem>| CommandError::usage(listed(&problems));
    let revealed = local_secrets().reveal(&own).map_err(usage)?;
    let settings =
        definition().parse(&revealed, &[]).and_then(|it| Settings::new(&it)).map_err(usage)?;
    let findings = findings(&settings);
    doctor::print(output, &report(findings.into_iter().map(|it| it.of(&connector.name)).collect()))
}

fn findings(settings: &Settings) -> Vec<Finding> {
    let driver = Driver::default();
    let to_finding = |error| Finding::from_error(&ConnectorError::from(error));
    let mut findings = match driver.examine(settings, None, CHECK_TIMEOUT) {
        Ok(findings) => findings,
        Err(error) => return vec![to_finding(OracleError::from(MiningError::from(error)))],
    };
    if settings.mining.start_scn.is_some() {
        findings.extend(try_first_start(&driver, settings).err().map(to_finding));
    }
    findings
}
