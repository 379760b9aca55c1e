//! The profiles of managed database services, for sources and targets. The facts are from the
//! vendors' documents.

use crate::{Cause, Engine, Error, ReadOnlySession};

/// The variables by which [`Service::of_mysql`] recognizes a service.
const MYSQL_VARIABLES: &str =
    "SHOW GLOBAL VARIABLES WHERE Variable_name IN ('aurora_version', 'basedir', 'version')";

const SUPABASE_SCHEMAS: [&str; 12] = [
    "_realtime",
    "auth",
    "extensions",
    "graphql",
    "graphql_public",
    "pgbouncer",
    "pgsodium",
    "pgsodium_masks",
    "realtime",
    "storage",
    "supabase_functions",
    "vault",
];

/// A managed service. Its customers are no superusers, and change settings through the service.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Service {
    /// Amazon RDS. For PostgreSQL it includes Aurora, which has the same roles.
    Rds,
    /// Amazon Aurora MySQL.
    Aurora,
    /// Google Cloud SQL.
    CloudSql,
    /// Azure Database for PostgreSQL or MySQL.
    Azure,
    /// Supabase.
    Supabase,
    /// Neon.
    Neon,
}

/// The time at which a changed setting takes effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TakesEffect {
    /// Without a restart.
    AtOnce,
    /// When the server restarts.
    AtRestart,
}

impl Service {
    /// Lists the roles for [`Self::of_postgres`].
    const POSTGRES_ROLES: &str =
        "SELECT rolname::text FROM pg_catalog.pg_roles WHERE rolname ~ '(superuser|admin)$'";

    /// Lists the accounts for [`Self::of_mysql_accounts`]. It needs `SELECT` on `mysql.user`.
    pub const MYSQL_ACCOUNTS: &str =
        "SELECT user FROM mysql.user WHERE user LIKE '%superuser' OR user LIKE '%admin'";

    /// A condition on `pg_class` and `pg_namespace` for the tables with the state of one Supabase
    /// project, such as the version of the vendor's schemas. Another project has its own rows.
    pub const IS_STATE_TABLE: &str = "(pg_get_userbyid(relowner) ~ '^supabase_'
        AND (nspname IN ('realtime', '_realtime') OR nspname IN ('auth', 'storage', 'supabase_functions')
            AND relname IN ('migrations', 'schema_migrations')))";

    /// A condition on `pg_roles r` for the roles that the session's user, who is no superuser, lacks
    /// but may grant to itself. That needs the role's `ADMIN OPTION`, membership in
    /// `rds_superuser`, or `CREATEROLE` before PostgreSQL 16.
    ///
    /// A role that is itself a member of the user is left out, because the grant would be circular.
    pub const IS_GRANTABLE_ROLE: &str = "(NOT pg_has_role(r.oid, 'USAGE') AND NOT r.rolsuper
        AND r.rolname !~ '^(pg_|supabase_)' AND EXISTS (SELECT FROM pg_roles me
            WHERE me.rolname = current_user AND me.rolinherit AND NOT pg_has_role(r.oid, me.oid, 'MEMBER')
            AND (pg_has_role(r.oid, 'MEMBER WITH ADMIN OPTION')
                OR me.rolcreaterole AND current_setting('server_version_num')::int < 160000
                OR EXISTS (SELECT FROM pg_roles WHERE rolname = 'rds_superuser' AND pg_has_role(oid, 'MEMBER')))))";

    /// Returns the service that hosts a session's server, or `None` for any other server.
    ///
    /// # Errors
    /// If a query fails.
    pub async fn detect(session: &mut ReadOnlySession) -> Result<Option<Self>, Error> {
        if session.engine() == Engine::Postgres {
            return Ok(Self::of_postgres(&session.rows(Self::POSTGRES_ROLES).await?.concat()));
        }

        let rows = session.rows(MYSQL_VARIABLES).await?;
        let variables = rows.iter().filter_map(|row| Some((&**row.first()?, &**row.get(1)?)));
        if let Some(service) = Self::of_mysql(variables, "") {
            return Ok(Some(service));
        }

        match session.rows(Self::MYSQL_ACCOUNTS).await {
            Err(error) if error.cause == Cause::Denied => Ok(None),
            accounts => Ok(Self::of_mysql_accounts(&accounts?.concat())),
        }
    }

    /// Recognizes a PostgreSQL service by the role of its administrators.
    pub fn of_postgres(roles: &[String]) -> Option<Self> {
        // Supabase is last, because its software also runs on the other services.
        let marks = [
            ("neon_superuser", Self::Neon),
            ("rds_superuser", Self::Rds),
            ("cloudsqlsuperuser", Self::CloudSql),
            ("azure_pg_admin", Self::Azure),
            ("supabase_admin", Self::Supabase),
        ];
        marks.into_iter().find(|(mark, _)| roles.iter().any(|role| role == mark)).map(|it| it.1)
    }

    /// Recognizes a MySQL service by the names and values of its global variables, or by its host.
    pub fn of_mysql<'a>(
        variables: impl IntoIterator<Item = (&'a str, &'a str)>,
        host: &str,
    ) -> Option<Self> {
        let mut found =
            host.to_lowercase().contains(".mysql.database.azure.").then_some(Self::Azure);
        for (name, value) in variables {
            match name {
                "aurora_version" if !value.is_empty() => return Some(Self::Aurora),
                "basedir" if value.starts_with("/rdsdbbin") => found = Some(Self::Rds),
                "version" if value.contains("-azure") => found = Some(Self::Azure),
                "version" if value.contains("-google") => found = Some(Self::CloudSql),
                _ => {}
            }
        }
        found
    }

    /// Recognizes a MySQL service by the vendor's own account.
    pub fn of_mysql_accounts(users: &[String]) -> Option<Self> {
        users.iter().find_map(|user| match user.as_str() {
            "rdsadmin" => Some(Self::Rds),
            "azure_superuser" => Some(Self::Azure),
            "cloudsqlsuperuser" => Some(Self::CloudSql),
            _ => None,
        })
    }

    /// Returns the service's name for messages.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Rds => "Amazon RDS",
            Self::Aurora => "Amazon Aurora",
            Self::CloudSql => "Cloud SQL",
            Self::Azure => "Azure",
            Self::Supabase => "Supabase",
            Self::Neon => "Neon",
        }
    }

    /// Returns true for RDS and Aurora.
    pub const fn is_amazon(self) -> bool {
        matches!(self, Self::Rds | Self::Aurora)
    }

    /// Returns the patterns of the vendor's roles and accounts. A final `*` matches any text.
    const fn role_patterns(self) -> &'static [&'static str] {
        match self {
            Self::Rds | Self::Aurora => {
                &["rds_*", "rdsadmin", "rdsrepladmin*", "rdstopmgr", "rdsproxyadmin", "AWS_*"]
            }
            Self::CloudSql => &["cloudsql*"],
            Self::Azure => &["azuresu", "azure_pg_admin", "azure_superuser"],
            Self::Supabase => &[
                "supabase_*",
                "pgsodium_*",
                "anon",
                "authenticated",
                "authenticator",
                "dashboard_user",
                "pgbouncer",
                "service_role",
            ],
            Self::Neon => &["cloud_admin", "neon_*"],
        }
    }

    /// Returns true for a role, or a MySQL user, that comes with the service.
    pub fn has_role(self, name: &str) -> bool {
        self.role_patterns().iter().any(|pattern| match pattern.strip_suffix('*') {
            Some(prefix) => name.starts_with(prefix),
            None => name == *pattern,
        })
    }

    /// Returns a PostgreSQL condition that is true if the SQL expression `name` names such a role.
    pub fn role_condition(self, name: &str) -> String {
        format!("({name})::text ~ '^({})$'", self.role_patterns().join("|").replace('*', ".*"))
    }

    /// Returns the vendor's roles as which the customer's applications run. Their privileges on the
    /// customer's objects are the customer's choice.
    pub const fn application_roles(self) -> &'static [&'static str] {
        match self {
            Self::Supabase => &["anon", "authenticated", "service_role"],
            _ => &[],
        }
    }

    /// Returns the PostgreSQL schemas that come with the service. An object in one of them is the
    /// vendor's if a vendor's role owns it.
    pub const fn schemas(self) -> &'static [&'static str] {
        match self {
            Self::Supabase => &SUPABASE_SCHEMAS,
            Self::Neon => &["neon", "neon_migration"],
            Self::CloudSql => &["google_vacuum_mgmt"],
            Self::Rds | Self::Aurora | Self::Azure => &[],
        }
    }

    /// Returns true for a PostgreSQL setting whose value belongs to one server of the service.
    pub fn has_setting(self, name: &str) -> bool {
        name.starts_with(match self {
            Self::Rds | Self::Aurora => "rds.",
            Self::CloudSql => "cloudsql.",
            Self::Azure => "azure.",
            Self::Supabase => "app.settings.jwt_",
            Self::Neon => "neon.",
        })
    }

    /// Returns the procedure with which a MySQL service's first user ends another user's session.
    pub const fn kill_procedure(self) -> Option<&'static str> {
        match self {
            Self::Rds | Self::Aurora => Some("mysql.rds_kill"),
            Self::Azure => Some("mysql.az_kill"),
            Self::CloudSql | Self::Supabase | Self::Neon => None,
        }
    }

    /// Returns true if the [administrators](Self::administrators) may set `session_replication_role`.
    pub const fn allows_replica_role(self) -> bool {
        !matches!(self, Self::Neon)
    }

    /// Returns the group that has the rights of a PostgreSQL service's first user.
    pub const fn administrators(self) -> &'static str {
        match self {
            Self::Rds | Self::Aurora => "rds_superuser",
            Self::CloudSql => "cloudsqlsuperuser",
            Self::Azure => "azure_pg_admin",
            Self::Supabase => "postgres",
            Self::Neon => "neon_superuser",
        }
    }

    /// Returns the steps that turn PostgreSQL's logical replication on.
    pub fn enable_logical(self) -> String {
        let (name, value) = match self {
            Self::Rds | Self::Aurora => ("rds.logical_replication", "1"),
            Self::CloudSql => ("cloudsql.logical_decoding", "on"),
            Self::Azure | Self::Supabase => ("wal_level", "logical"),
            Self::Neon => return "enable logical replication in the project's settings".to_owned(),
        };
        self.set(Engine::Postgres, name, value, TakesEffect::AtRestart)
    }

    /// Returns the steps that change a server setting, in place of `ALTER SYSTEM` or `SET GLOBAL`.
    pub fn set(self, engine: Engine, name: &str, value: &str, effect: TakesEffect) -> String {
        let place = match (self, engine) {
            (Self::Rds, Engine::Postgres) => "the parameter group (on Aurora, the cluster's)",
            (Self::Rds, Engine::MySql) => "the instance's parameter group",
            (Self::Aurora, _) => "the cluster's parameter group",
            (Self::Supabase, _) => "the project's Postgres configuration",
            (Self::Neon, _) => return format!("ask Neon's support to set {name} to {value}"),
            (Self::CloudSql, _) => {
                return format!("set the instance's database flag {name} to {value}");
            }
            (Self::Azure, _) => {
                let is_static = effect == TakesEffect::AtRestart;
                let restart = if is_static { ", and restart the server" } else { "" };
                return format!("set the server parameter {name} to {value}{restart}");
            }
        };
        let needs_reboot = self.is_amazon() && effect == TakesEffect::AtRestart;
        let reboot = if needs_reboot { ", and reboot the writer" } else { "" };
        format!("set {name} to {value} in {place}{reboot}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mysql_service_is_recognized_by_its_variables_or_host() {
        let version = [("version", "8.0.21")];
        assert_eq!(Service::of_mysql(version, "db"), None);
        assert_eq!(Service::of_mysql(version, "a.mysql.database.azure.com"), Some(Service::Azure));
        assert_eq!(Service::of_mysql([("version", "8.0.39-azure")], ""), Some(Service::Azure));
        assert_eq!(Service::of_mysql([("version", "8.0.31-google")], ""), Some(Service::CloudSql));

        let aurora = [("basedir", "/rdsdbbin/oscar"), ("aurora_version", "3.08")];
        assert_eq!(Service::of_mysql(aurora, ""), Some(Service::Aurora));
        assert_eq!(Service::of_mysql(aurora.into_iter().take(1), ""), Some(Service::Rds));
    }

    #[test]
    fn a_role_is_the_vendors_only_on_its_own_service() {
        assert!(Service::Neon.has_role("neon_superuser") && Service::Neon.has_role("cloud_admin"));
        assert!(!Service::Neon.has_role("neondb_owner") && !Service::Rds.has_role("anon"));
        assert_eq!(Service::Neon.role_condition("r"), "(r)::text ~ '^(cloud_admin|neon_.*)$'");
    }
}
