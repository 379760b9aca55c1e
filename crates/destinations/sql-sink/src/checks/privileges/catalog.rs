//! Reads the roles, owners, privileges and settings of a PostgreSQL database.

use std::collections::BTreeMap;

use highwater_database::Service;
use highwater_verify::{Cause, Database, Error, TableName};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::PrivilegeScope;

/// The JSON of an [`ObjectGrant`], from the row `a` of `aclexplode`.
const GRANT: &str = "json_build_object('grantee', CASE WHEN a.grantee <> 0 THEN pg_get_userbyid(a.grantee) END,
    'grantor', pg_get_userbyid(a.grantor), 'privilege', a.privilege_type, 'column', attname, 'is_grantable', a.is_grantable)";

/// Lists the default privileges, each as a [`Defaults`].
const DEFAULTS: &str = "
    SELECT pg_get_userbyid(defaclrole) AS owner, nspname AS schema,
        CASE defaclobjtype WHEN 'r' THEN 'TABLES' WHEN 'S' THEN 'SEQUENCES' WHEN 'f' THEN 'FUNCTIONS' WHEN 'T' THEN 'TYPES'
            WHEN 'n' THEN 'SCHEMAS' ELSE 'LARGE OBJECTS' END AS kind,
        (SELECT json_agg({grant}) FROM aclexplode(nullif(defaclacl, '{}')) a) AS grants,
        (SELECT json_agg({grant}) FROM aclexplode(acldefault(translate(defaclobjtype::text, 'S', 's')::\"char\", defaclrole)) a
         WHERE defaclnamespace = 0) AS initial
    FROM pg_default_acl LEFT JOIN pg_namespace n ON n.oid = defaclnamespace, (SELECT '' AS attname) no_column ORDER BY 1, 2, 3";

/// The facts about the whole database. A role's setting for this database follows, and so replaces,
/// its setting for all databases.
const DATABASE: &str = "
    SELECT datname AS name, current_user AS user, pg_get_userbyid(datdba) AS owner,
        current_setting('server_version_num')::int >= 170000 AS has_maintain,
        concat_ws(', ', 'encoding ' || pg_encoding_to_char(encoding), 'LC_COLLATE ' || datcollate, 'LC_CTYPE ' || datctype,
            'provider locale ' || coalesce(to_jsonb(d) ->> 'datlocale', to_jsonb(d) ->> 'daticulocale')) AS locale,
        (SELECT json_object_agg(rolname, json_build_object('is_superuser', rolsuper, 'can_log_in', rolcanlogin,
            'inherits', rolinherit, 'bypasses_policies', rolbypassrls, 'creates_databases', rolcreatedb OR rolsuper,
            'creates_roles', rolcreaterole, 'replicates', rolreplication, 'is_controlled', pg_has_role(r.oid, 'USAGE'),
            'groups', (SELECT json_agg(DISTINCT pg_get_userbyid(roleid)) FROM pg_auth_members m WHERE member = r.oid
                AND NOT to_jsonb(m) @> '{\"inherit_option\": false, \"set_option\": false}'))) FROM pg_roles r) AS roles,
        (SELECT json_agg(json_build_object('role', CASE WHEN setrole <> 0 THEN pg_get_userbyid(setrole) END,
            'is_local', setdatabase <> 0, 'name', split_part(item, '=', 1), 'value', substr(item, strpos(item, '=') + 1))
            ORDER BY setdatabase) FROM pg_db_role_setting, unnest(setconfig) item WHERE setdatabase IN (0, d.oid)) AS settings,
        (SELECT json_object_agg(extname, pg_get_userbyid(extowner)) FROM pg_extension) AS extension_owners,
        (SELECT json_object_agg(name, reset_val) FROM pg_settings WHERE context = 'user') AS session
    FROM pg_database d WHERE datname = current_database()";

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct PrivilegeCatalog {
    pub(super) name: String,
    /// The user in the URL.
    pub(super) user: String,
    pub(super) owner: String,
    /// Whether the server knows the privilege MAINTAIN.
    pub(super) has_maintain: bool,
    pub(super) locale: String,
    pub(super) roles: BTreeMap<String, CatalogRole>,
    pub(super) extension_owners: BTreeMap<String, String>,
    pub(super) settings: Vec<RoleSetting>,
    /// The values at login of the settings that any user may change.
    pub(super) session: BTreeMap<String, String>,
    /// The OIDs of Highwater's own tables, as the text of an array.
    pub(super) own_tables: String,
    pub(super) objects: Vec<OwnedObject>,
    pub(super) defaults: Vec<Defaults>,
    #[serde(skip)]
    pub(super) service: Option<Service>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct CatalogRole {
    pub(super) is_superuser: bool,
    pub(super) can_log_in: bool,
    pub(super) inherits: bool,
    pub(super) bypasses_policies: bool,
    pub(super) creates_databases: bool,
    pub(super) creates_roles: bool,
    pub(super) replicates: bool,
    /// Whether the user in the URL has this role's rights.
    pub(super) is_controlled: bool,
    /// The roles of which this one is a member.
    pub(super) groups: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct RoleSetting {
    /// Empty for a setting of all roles.
    pub(super) role: String,
    /// Whether the setting applies only to this database.
    pub(super) is_local: bool,
    pub(super) name: String,
    pub(super) value: String,
}

/// Anything that has an owner.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct OwnedObject {
    /// The keywords that follow `ALTER`.
    pub(super) kind: String,
    /// The qualified name, as SQL.
    pub(super) identity: String,
    pub(super) oid: String,
    pub(super) schema: String,
    /// The name within the schema. A column's sequence has the name of its table.
    pub(super) name: String,
    /// The column that owns this sequence.
    pub(super) numbered_column: String,
    /// Whether `name` is that of a table with rows.
    pub(super) is_of_table: bool,
    pub(super) owner: String,
    /// Whether the object is a part of the server or of an extension.
    pub(super) is_built_in: bool,
    pub(super) keeps_owner: bool,
    pub(super) has_row_security: bool,
    pub(super) policy_roles: Vec<String>,
    pub(super) columns: Vec<String>,
    pub(super) grants: Vec<ObjectGrant>,
}

impl OwnedObject {
    pub(super) fn is_copied(&self, scope: &PrivilegeScope) -> bool {
        let name = TableName { schema: self.schema.clone(), table: self.name.clone() };
        !self.is_of_table || self.is_built_in || scope.copies.contains_key(&name)
    }
}

/// The privileges that a role's new objects of one kind get.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Defaults {
    pub(super) owner: String,
    /// Empty for all schemas.
    pub(super) schema: String,
    pub(super) kind: String,
    pub(super) grants: Vec<ObjectGrant>,
    /// The privileges that apply without this entry.
    pub(super) initial: Vec<ObjectGrant>,
}

#[derive(Clone, PartialEq, Eq, Default, Deserialize)]
#[serde(default)]
pub(super) struct ObjectGrant {
    /// Empty for PUBLIC.
    pub(super) grantee: String,
    pub(super) grantor: String,
    pub(super) privilege: String,
    /// Empty for the whole object.
    pub(super) column: String,
    pub(super) is_grantable: bool,
}

/// Reads a database. Built-in objects count only if their privileges were changed, or on request.
pub(super) async fn read(
    database: &mut Database,
    all_built_in: bool,
    large_objects: bool,
) -> Result<PrivilegeCatalog, Error> {
    let objects = include_str!("objects.sql")
        .replace("{all_built_in}", &all_built_in.to_string())
        .replace("{large_objects}", &large_objects.to_string());
    let own_tables = "SELECT ARRAY(SELECT oid FROM pg_class
        WHERE relname IN ('highwater_offsets', 'highwater_tables', 'highwater_snapshot_keys')
          AND relnamespace = (SELECT relnamespace FROM pg_class WHERE oid = to_regclass('highwater_tables'))
        ORDER BY oid)";
    let catalog = PrivilegeCatalog {
        own_tables: database.value(own_tables).await?,
        objects: query_json(database, &objects).await?,
        defaults: query_json(database, DEFAULTS).await?,
        ..query_json(database, DATABASE).await?.pop().unwrap_or_default()
    };
    Ok(catalog.without_vendor())
}

async fn query_json<T: DeserializeOwned>(
    database: &mut Database,
    query: &str,
) -> Result<Vec<T>, Error> {
    let sql = format!(
        "SET LOCAL search_path = ''; SET LOCAL jit = off; SELECT json_strip_nulls(to_json(answer)) FROM ({}) answer",
        query.replace("{grant}", GRANT)
    );
    let parse = |json: String| {
        serde_json::from_str(&json).map_err(|error| Error {
            cause: Cause::Statement,
            code: "PG_STATEMENT_FAILED",
            what: format!("the privileges cannot be read: {error}"),
        })
    };
    database.rows(&sql).await?.into_iter().flatten().map(parse).collect()
}
