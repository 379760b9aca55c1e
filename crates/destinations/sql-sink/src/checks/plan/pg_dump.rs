//! Runs PostgreSQL's `pg_dump` to read a source's schema.
//!
//! A run has three steps. A login of Highwater's own rejects a connection pooler, and reads the catalog's
//! *stamp*, a checksum that DDL changes. The program then runs, unless the first dump has the same stamp.
//! Finally, unwanted objects are removed from the dump, and the roles in its policies are renamed.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::OnceLock;
use std::time::Duration;

use highwater_database::postgres::{Login, Session};
use highwater_database::{Address, SessionSettings};
use highwater_pipeline_traits::endpoint::Endpoint;
use highwater_pipeline_traits::error::{CommandError, Exit, blocking};
use highwater_pipeline_traits::kind::SchemaLevel;
use highwater_pipeline_traits::remedy;
use highwater_pipeline_traits::remedy::{Choice, RETRY};
use highwater_pipeline_traits::text::printable;
use serde_json::Value;

use crate::shared::settings::{ROLE_MAP, RoleMap};

const FLAGS: [&str; 10] = [
    "--schema-only",
    "--no-owner",
    "--no-privileges",
    "--no-publications",
    "--no-subscriptions",
    "--no-security-labels",
    "--no-tablespaces",
    "--no-password",
    "--encoding=UTF8",
    "--lock-wait-timeout=60000",
];

/// The catalogs from which a dump is written, apart from `pg_depend` and `pg_description`.
const DUMPED_CATALOGS: &str = "aggregate am amop amproc attrdef attribute cast class collation \
    constraint conversion enum event_trigger extension foreign_data_wrapper foreign_server \
    foreign_table index inherits language namespace opclass operator opfamily partitioned_table policy \
    proc range rewrite sequence statistic_ext transform trigger ts_config ts_config_map ts_dict \
    ts_parser ts_template type";

const STAMP_TIMEOUT: Duration = Duration::from_secs(30);

/// Dumps the schema of one database, and caches the first dump.
pub(crate) struct PgDump {
    /// `None` for a MySQL source, which no caller dumps.
    login: Option<Login>,
    /// The target's names for the roles in the source's policies.
    roles: RoleMap,
    first_dump: OnceLock<StampedDump>,
}

/// A dump that stays valid while the catalog has the same stamp. `pg_dump` needs about 70 round trips,
/// and before version 16 another for each table.
struct StampedDump {
    stamp: String,
    undumped: Undumped,
    sql: String,
}

/// The parts of a schema that a dump leaves out.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Undumped {
    /// The quoted names of tables.
    pub(crate) tables: Vec<String>,
    /// The addresses of objects, each as `CATALOG:OID`. `CATALOG` is the OID of a catalog table.
    pub(crate) objects: BTreeSet<String>,
}

/// Lists the `pg_dump` executables to try. The one on the `PATH` comes first, followed by those of
/// Debian and Red Hat packages, newest first.
///
/// Several are tried because `pg_dump` cannot dump a server that is newer than itself.
fn programs() -> Vec<PathBuf> {
    let folders = ["/usr/lib/postgresql", "/usr"]
        .into_iter()
        .filter_map(|parent| std::fs::read_dir(parent).ok());
    let mut packaged: Vec<_> = folders.flatten().flatten().filter_map(packaged_program).collect();
    packaged.sort();
    ["pg_dump".into()]
        .into_iter()
        .chain(packaged.into_iter().rev().map(|(_, program)| program))
        .collect()
}

/// Returns the release and the `pg_dump` of a package's folder, which has a name such as `17` or `pgsql-17`.
fn packaged_program(folder: std::fs::DirEntry) -> Option<(u32, PathBuf)> {
    let release = folder.file_name().to_str()?.trim_start_matches("pgsql-").parse().ok()?;
    let program = folder.path().join("bin/pg_dump");
    program.exists().then_some((release, program))
}

/// Runs each of the [`programs`] until one fits the server. Returns the dump, or the cause of the failure.
///
/// An empty value in `environment` removes its variable.
fn execute(arguments: &[String], environment: &[(&str, String)]) -> Result<String, String> {
    let mut cause = "it is not installed".to_owned();
    for program in programs() {
        let mut command = Command::new(program);
        command.args(FLAGS).args(arguments);
        for (name, value) in environment {
            // Before version 16, libpq ignores this variable, and would log in with any method. It
            // rejects the equivalent parameter, so the next program is tried instead.
            if *name == "PGREQUIREAUTH" && !value.is_empty() {
                command.arg(format!("--dbname=require_auth={value}"));
            }
            if value.is_empty() {
                command.env_remove(name);
            } else {
                command.env(name, value);
            }
        }

        let Ok(output) = command.env("LC_MESSAGES", "C").stdin(Stdio::null()).output() else {
            continue;
        };
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }

        // A verbose run reports its progress first.
        let messages = String::from_utf8_lossy(&output.stderr);
        let error = &messages[messages.find("pg_dump: error").unwrap_or(0)..];
        cause = error.split_whitespace().collect::<Vec<_>>().join(" ");
        // Only these two failures can differ with another release of the program.
        if !cause.contains("version mismatch") && !cause.contains("require_auth") {
            break;
        }
    }
    Err(cause)
}

/// The way in which a login reaches its server.
enum Route {
    /// The login has a session of its own.
    Direct(Box<DumpAccess>),
    Pooled,
}

struct DumpAccess {
    /// The login for `pg_dump`, with Highwater's session settings.
    login: Login,
    /// Highwater's own session, which reads the stamp.
    session: Session,
}

/// Returns a text that changes with every DDL statement, except those about publications. Such a
/// statement removes a row of a catalog, or writes one with a new `xmin`.
async fn catalog_stamp(session: &Session) -> Option<String> {
    let catalogs: Vec<_> = DUMPED_CATALOGS
        .split_whitespace()
        .map(|name| format!("SELECT xmin::text FROM pg_catalog.pg_{name}"))
        .collect();
    // The source connector creates a publication after the first dump, and marks it with a comment.
    // Neither is dumped, so neither may change the stamp.
    let of_publications = "(SELECT oid FROM pg_catalog.pg_class WHERE relname ~ '^pg_publication')";
    // A policy names its roles. Before version 14, an index becomes valid without a new `xmin`.
    let sql = format!(
        "SELECT count(*), sum(pg_catalog.hashtext(version)) FROM ({}
         UNION ALL SELECT xmin::text FROM pg_catalog.pg_depend WHERE classid NOT IN {of_publications}
         UNION ALL SELECT xmin::text FROM pg_catalog.pg_description WHERE classoid NOT IN {of_publications}
         UNION ALL SELECT indexrelid::text FROM pg_catalog.pg_index WHERE indisvalid
         UNION ALL SELECT concat(oid, rolname) FROM pg_catalog.pg_roles) versions(version)",
        catalogs.join(" UNION ALL ")
    );
    Some(session.rows(&sql).await.ok()?.concat().join(" "))
}

/// Logs in, to learn the route and the settings that the server needs. Returns `None` after a failure.
async fn find_route(login: &Login) -> Option<Route> {
    let session = Session::open(login).await.ok()?;
    let (settings, pooler) = SessionSettings::read(&session).await.ok()?;
    if pooler.is_some() {
        return Some(Route::Pooled);
    }

    // `pg_dump` cannot sign an IAM token, so it gets one as its password.
    let mut login = login.signed().await.ok()?;
    login.options = format!("{} {}", login.options, settings.options()).trim().to_owned();
    Some(Route::Direct(Box::new(DumpAccess { login, session })))
}

/// Prepares a run of `pg_dump`.
///
/// Fails unless the login has a server session of its own. `pg_dump` empties its session's search
/// path, which would reach the other clients of a pooler.
async fn dump_access(login: &Login) -> Result<DumpAccess, CommandError> {
    let found = tokio::time::timeout(login.connect_timeout, Box::pin(find_route(login))).await;
    match found.ok().flatten() {
        Some(Route::Direct(access)) => Ok(*access),
        Some(Route::Pooled) => {
            let what = "the source's address leads to a connection pooler, whose other clients \
                would get pg_dump's settings";
            Err(CommandError::unchanged(Exit::Refused, "PG_POOLER", what).remedy(format!(
                "connect directly to the database: put its own host and port into the URL; then {RETRY}"
            )))
        }
        None => {
            let what =
                "a copy of the full schema needs another connection to the source, which failed";
            Err(CommandError::unchanged(Exit::Refused, "REPLICATE_SCHEMA_FAILED", what)
                .remedy(format!("check that the source accepts connections; then {RETRY}")))
        }
    }
}

/// Removes the objects at `addresses` from a verbose dump, and also the lines that only such a dump has.
///
/// Each entry begins with `-- TOC entry ID (class CATALOG OID OID)`. A comment or another property has
/// the class 0, and the id of its object in the line `-- Dependencies: ID`.
fn without_objects(dump: String, addresses: &BTreeSet<String>) -> String {
    const ENTRY: &str = "\n--\n-- TOC entry ";
    if addresses.is_empty() {
        return dump;
    }

    let objects = dump.rsplit_once("\n-- Completed on ").map_or(&*dump, |(objects, _)| objects);
    let mut kept = String::new();
    // The ids of the removed entries. A property comes after its object, so one pass is enough.
    let mut removed = BTreeSet::new();
    // The text before the first entry has no object, and is left out.
    for entry in objects.split(ENTRY).skip(1) {
        let Some((header, body)) = entry.split_once("\n-- Name: ") else { continue };
        let numbers: Vec<_> =
            header.split(|it: char| !it.is_ascii_digit()).filter(|it| !it.is_empty()).collect();
        let [id, class, oid, dependencies @ ..] = &numbers[..] else { continue };
        let is_property = *class == "0" && dependencies.iter().any(|it| removed.contains(it));
        if is_property || addresses.contains(&format!("{class}:{oid}")) {
            removed.insert(*id);
        } else {
            kept += "\n--\n-- Name: ";
            kept += body;
        }
    }
    kept
}

impl PgDump {
    pub(crate) fn of(source: &Endpoint) -> Self {
        let login = match source.address() {
            Address::Postgres(login) => Some(Login::clone(login)),
            Address::MySql(..) => None,
        };
        Self { login, roles: RoleMap::default(), first_dump: OnceLock::new() }
    }

    /// Makes the dump's policies name the roles of a sink's target. The sink rejects an invalid map.
    pub(crate) fn with_roles_of(self, sink: &Value) -> Self {
        let roles = RoleMap::parse(sink[ROLE_MAP].as_str().unwrap_or_default());
        Self { roles: roles.unwrap_or_default(), ..self }
    }

    /// Returns the schema as SQL.
    pub(crate) async fn run(&self, undumped: &Undumped) -> Result<String, CommandError> {
        let Some(login) = &self.login else { return self.edited_dump(Vec::new(), undumped).await };
        let DumpAccess { login, session } = dump_access(login).await?;
        // The stamp is read before the dump, so DDL during the dump makes the next run dump again.
        // Without a stamp, the cache is neither used nor filled.
        let stamp =
            tokio::time::timeout(STAMP_TIMEOUT, catalog_stamp(&session)).await.ok().flatten();
        drop(session);

        if let Some(first) = self.first_dump.get()
            && Some(&first.stamp) == stamp.as_ref()
            && first.undumped == *undumped
        {
            return Ok(first.sql.clone());
        }

        let sql = self.edited_dump(login.libpq_environment(), undumped).await?;
        if let Some(stamp) = stamp {
            self.first_dump.get_or_init(|| StampedDump {
                stamp,
                undumped: undumped.clone(),
                sql: sql.clone(),
            });
        }
        Ok(sql)
    }

    /// Runs the program, removes the undumped objects, and renames the roles.
    async fn edited_dump(
        &self,
        environment: Vec<(&'static str, String)>,
        undumped: &Undumped,
    ) -> Result<String, CommandError> {
        let mut arguments = Vec::new();
        // Only a verbose dump has the addresses.
        if !undumped.objects.is_empty() {
            arguments.push("--verbose".to_owned());
        }
        arguments.extend(undumped.tables.iter().map(|name| format!("--exclude-table={name}")));
        let outcome = blocking(move || execute(&arguments, &environment));

        let dump = outcome.await?.map(|dump| without_objects(dump, &undumped.objects));
        dump.map(|dump| self.roles.in_dump(dump)).map_err(|cause| {
            let what = format!("a copy of the full schema needs pg_dump, which failed: {cause}");
            let remedy = remedy![
                "put a pg_dump of the source's release or later on the PATH, and let the user read \
                 every selected table; or, except for a cut-over, use ",
                Choice::SchemaLevel(SchemaLevel::Tables),
                format!("; then {RETRY}")
            ];
            let what = printable(what.as_bytes());
            CommandError::unchanged(Exit::Refused, "REPLICATE_SCHEMA_FAILED", what).remedy(remedy)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vendors_object_is_removed_with_its_comment() {
        let dump = "\n--\n-- TOC entry 6 (class 2615 OID 70)\n-- Name: auth\n--\nA;\n\
            \n--\n-- TOC entry 9 (class 0 OID 0)\n-- Dependencies: 6\n-- Name: SCHEMA auth\n--\nB;\n\
            \n--\n-- TOC entry 7 (class 2615 OID 71)\n-- Name: shop\n--\nC;\n\n-- Completed on today\n";
        let kept = without_objects(dump.to_owned(), &BTreeSet::from(["2615:70".to_owned()]));
        assert_eq!(kept, "\n--\n-- Name: shop\n--\nC;\n");
    }
}
