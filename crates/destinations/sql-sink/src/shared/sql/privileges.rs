//! Writes the SQL that keeps a PostgreSQL target's default privileges from opening what Highwater creates.
//!
//! The web roles `anon` and `authenticated` serve the public API of Supabase, Neon and PostgREST. A grant
//! reaches them directly, through a role of which they are members, or through `PUBLIC`.
//!
//! In the catalog, the grantee 0 is `PUBLIC`, and OIDs below 16384 are built in. `aclexplode` rejects an
//! empty list, so each list passes through `nullif`.

use super::SNAPSHOT_KEYS;
use super::bookkeeping::TABLES;
use crate::shared::types::Engine;

/// The `FROM` item and the `WHERE` clause for the web roles.
const WEB_ROLES: &str = "pg_roles web WHERE web.rolname IN ('anon', 'authenticated')";

/// The name of the role `grantee` as SQL.
const GRANTEE: &str = "CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END";

/// The condition for the relations that the open transaction has created or altered.
const IS_LOCKED: &str = "oid = ANY (ARRAY(
    SELECT relation FROM pg_locks WHERE pid = pg_backend_pid() AND mode = 'AccessExclusiveLock'))";

/// Returns the `FROM` item for the routines, and the relations that meet `condition`, unless they are
/// built in. `address` is `CLASS:ID`, the OIDs of the catalog and the object, as in the stored list
/// of copied definitions. `keyword` is the object's kind in a `REVOKE`.
///
/// `writer` is the transaction that created a relation or last wrote a routine. `ALTER` rewrites a
/// row of `pg_class`, so a relation's is the `xmin` of a row that never changes: that of its column
/// `ctid` (`attnum` -1), or for a view the dependency of its row type.
fn objects(condition: &str) -> String {
    format!(
        "(SELECT concat(tableoid, ':', oid) AS address, tableoid AS class, oid AS id,
             CASE relkind WHEN 'v' THEN (SELECT xmin FROM pg_depend WHERE classid = 'pg_type'::regclass
                     AND objid = reltype AND deptype = 'i' LIMIT 1)
                 ELSE (SELECT xmin FROM pg_attribute WHERE attrelid = c.oid AND attnum = -1) END AS writer,
             CASE relkind WHEN 'S' THEN 'SEQUENCE' ELSE 'TABLE' END AS keyword, relowner AS owner, relacl AS acl
         FROM pg_class c WHERE oid >= 16384 AND relkind IN ('r', 'p', 'v', 'm', 'f', 'S') AND {condition}
         UNION ALL
         SELECT concat(tableoid, ':', oid), tableoid, oid, xmin, 'ROUTINE', proowner,
             coalesce(proacl, acldefault('f', proowner))
         FROM pg_proc WHERE oid >= 16384) objects"
    )
}

/// The condition that a row of `aclexplode` lets a default grantee write the table `own`.
/// A *default grantee* is a role that the owner's `ALTER DEFAULT PRIVILEGES` names for new tables.
const IS_DEFAULT_WRITE: &str = "(privilege_type <> 'SELECT' AND grantee IN (
    SELECT (aclexplode(nullif(defaclacl, '{}'))).grantee FROM pg_default_acl
    WHERE defaclrole = own.relowner AND defaclobjtype = 'r' AND defaclnamespace IN (0, own.relnamespace)))";

/// Returns the condition that a grant to the role with the OID `role` reaches a web role.
pub(crate) fn reaches_web_role(role: &str) -> String {
    format!(
        "EXISTS (SELECT FROM {WEB_ROLES} AND ({role} = 0 OR pg_has_role(web.oid, {role}, 'MEMBER')))"
    )
}

/// Returns the query for those [`objects`] that meet `condition` and that a web role may use. It adds
/// the columns `identity` and `revocation`. The parts of an extension keep their privileges.
fn open_objects(objects: &str, condition: &str) -> String {
    // `OFFSET 0` makes the server filter the objects before it names them. The dependency type `e` marks
    // a part of an extension, and `i` a routine that belongs to another object.
    format!(
        "SELECT objects.*, identity,
             format('REVOKE ALL ON %s %s FROM %s CASCADE', keyword, identity, grantees) AS revocation
         FROM (SELECT * FROM {objects} WHERE EXISTS (SELECT FROM {WEB_ROLES}) AND {condition} OFFSET 0) objects,
             pg_identify_object(class, id, 0) named,
             LATERAL (SELECT string_agg(DISTINCT {GRANTEE}, ', ') AS grantees FROM aclexplode(nullif(acl, '{{}}'))
                 WHERE grantee <> owner AND {reaches}) granted
         WHERE grantees IS NOT NULL AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = class AND objid = id
             AND (deptype = 'e' OR deptype = 'i' AND keyword = 'ROUTINE'))",
        reaches = reaches_web_role("grantee"),
    )
}

/// Extends DDL so that no web role may use the objects which it creates. The result must run as one
/// transaction, so that no other session sees them open. Replaced and altered objects keep their grants.
pub(crate) fn closed_to_web_roles(ddl: &str) -> String {
    // The locks limit the search, so that its cost does not grow with the number of tables.
    let objects = objects(IS_LOCKED);
    let created = open_objects(
        &objects,
        "address NOT IN (SELECT unnest(current_setting('highwater.earlier_objects')::text[]))",
    );

    // The first statement saves the addresses of the existing objects in a setting. After the DDL,
    // the block revokes the grants on each other object, if this transaction has created it.
    //
    // That test is needed, because another session can commit an object meanwhile. A catalog row
    // that is visible while its transaction is in progress must be this session's.
    //
    // `txid_status` needs a 64-bit id, so the 32-bit `writer` is counted back from `own`. The
    // creator of an altered table can be so old that the result is in the future, which raises
    // `invalid_parameter_value`.
    format!(
        "SELECT set_config('highwater.earlier_objects',
             ARRAY(SELECT address FROM {objects} WHERE EXISTS (SELECT FROM {WEB_ROLES}))::text, true) IS NULL;
         {ddl}
         ; DO $closing$ DECLARE item record; own bigint; is_new boolean; BEGIN
             IF NOT EXISTS (SELECT FROM {WEB_ROLES}) THEN RETURN; END IF;
             own := txid_current();
             FOR item IN {created} LOOP
                 BEGIN is_new := txid_status(own - age(item.writer)) = 'in progress';
                 EXCEPTION WHEN invalid_parameter_value THEN is_new := false; END;
                 IF is_new THEN EXECUTE item.revocation; END IF;
             END LOOP;
         END $closing$"
    )
}

/// Returns the query for the objects through which a web role reaches data, and for the
/// [`bookkeeping_writers`]. Row security protects a table unless one of its policies is for `PUBLIC`.
///
/// A row has the schema and the name of the table to which the object belongs, the object's address,
/// its name, and the statement that closes it.
pub(crate) fn exposed_objects_query() -> String {
    // `t` is the table of a sequence, the root of a partition, or else the relation `c` itself.
    // The three cases of `WHERE` are:
    // - a routine, which counts if it has its owner's rights or is not open to everybody anyway;
    // - a table with row security, which counts if a permissive policy is for `PUBLIC`;
    // - any other relation, which counts unless it is a view with its caller's rights.
    format!(
        "SELECT nspname, t.relname, address, identity, revocation FROM ({open}) found
         LEFT JOIN pg_class c ON c.tableoid = class AND c.oid = id
         LEFT JOIN pg_proc p ON p.tableoid = class AND p.oid = id
         LEFT JOIN pg_depend d ON c.relkind = 'S' AND classid = class AND objid = id
             AND refclassid = class AND deptype IN ('a', 'i')
         LEFT JOIN pg_class t ON t.oid = coalesce(refobjid, pg_partition_root(c.oid)::oid, c.oid)
         LEFT JOIN pg_namespace n ON n.oid = t.relnamespace
         WHERE CASE
             WHEN p.oid IS NOT NULL THEN prosecdef OR NOT has_function_privilege('public', p.oid, 'EXECUTE')
             WHEN t.relrowsecurity AND (c.relrowsecurity OR c.relkind = 'S') THEN EXISTS (
                 SELECT FROM pg_policy WHERE polrelid = c.oid AND polpermissive AND 0 = ANY (polroles))
             ELSE NOT EXISTS (SELECT FROM pg_options_to_table(c.reloptions)
                 WHERE option_name = 'security_invoker' AND option_value IN ('true', 'on', 'yes', '1')) END
         UNION ALL {writers} ORDER BY identity",
        open = open_objects(&objects("true"), "true"),
        writers = bookkeeping_writers(),
    )
}

/// Returns the rows of [`exposed_objects_query`] for the default grantees that may still write the
/// bookkeeping tables, although no connected sink needs their grant. [`bookkeeping_privileges`]
/// leaves such grants only if several sinks share the tables.
fn bookkeeping_writers() -> String {
    format!(
        "SELECT '', relname, '', format('%s for %s', relname, {GRANTEE}),
             format('REVOKE %s ON %s FROM %s', string_agg(DISTINCT privilege_type, ', '), own.oid::regclass, {GRANTEE})
         FROM pg_class own, aclexplode(nullif(relacl, '{{}}'))
         WHERE own.oid IN ({own_tables}) AND grantee <> relowner AND {IS_DEFAULT_WRITE}
             AND NOT EXISTS (SELECT FROM pg_stat_activity WHERE application_name ~ '^highwater-sink-'
                 AND NOT pg_has_role(usesysid, relowner, 'USAGE')
                 AND (grantee = 0 OR pg_has_role(usesysid, grantee, 'USAGE')))
         GROUP BY own.oid, relname, grantee",
        own_tables = own_tables(),
    )
}

/// Returns a statement that leaves a function to its owner, whatever the default privileges have granted.
pub(crate) fn closed_function(function: &str) -> String {
    let function = Engine::Postgres.literal(function);
    let body = format!(
        "DECLARE holder text; BEGIN
         FOR holder IN SELECT {GRANTEE}
             FROM pg_proc, aclexplode(nullif(coalesce(proacl, acldefault('f', proowner)), '{{}}'))
             WHERE oid = {function}::regprocedure AND grantee <> proowner
         LOOP EXECUTE format('REVOKE ALL ON FUNCTION %s FROM %s', {function}::regprocedure, holder); END LOOP;
         END"
    );
    format!("DO {}", Engine::Postgres.literal(&body))
}

/// Returns the OIDs of the bookkeeping tables as a list in SQL.
fn own_tables() -> String {
    format!(
        "to_regclass('highwater_offsets'), to_regclass('{TABLES}'), to_regclass('{SNAPSHOT_KEYS}')"
    )
}

/// The candidates for `SELECT` on the bookkeeping tables. A candidate gets it if it may read all
/// the other tables of their schema, because its `pg_dump` would fail otherwise.
#[derive(Clone, Copy)]
pub(crate) enum BackupRoles {
    /// The owners of those tables. A new copy has too few tables to tell which other roles read everything.
    Owners,
    /// Any role, because the database has an application's tables and grants.
    All,
}

/// Returns the statement that gives the bookkeeping tables their privileges, if the user owns them.
///
/// The web roles get nothing, and other default grantees may only read. The owners of the database and
/// of the schema may read, and so may `backup_roles`.
pub(crate) fn bookkeeping_privileges(backup_roles: BackupRoles) -> String {
    let is_candidate = match backup_roles {
        BackupRoles::Owners => "r.oid IN (SELECT relowner FROM neighbours)",
        BackupRoles::All => "EXISTS (SELECT FROM neighbours)",
    };

    // Another sink can have another user, who writes the tables through a default grant.
    let may_serve_other_sink = "(SELECT count(DISTINCT connector) FROM highwater_offsets) > 1
        AND EXISTS (SELECT FROM pg_roles r WHERE rolcanlogin AND NOT pg_has_role(r.oid, own.relowner, 'USAGE')
            AND (grantee = 0 OR pg_has_role(r.oid, grantee, 'USAGE')))";

    // For each bookkeeping table `own`, the first inner loop revokes and the second grants. Its
    // `neighbours` are the other tables of its schema or, if there are none, those of the database.
    format!(
        "DO $privileges$ DECLARE own record; item record; BEGIN
         FOR own IN SELECT oid, relowner, relnamespace, relacl FROM pg_class WHERE pg_has_role(relowner, 'USAGE')
             AND oid IN ({own_tables})
         LOOP
             FOR item IN SELECT privilege_type, {GRANTEE} AS name FROM aclexplode(nullif(own.relacl, '{{}}'))
                 WHERE grantee <> own.relowner AND ({is_web_grantee}
                     OR {IS_DEFAULT_WRITE} AND NOT ({may_serve_other_sink}))
             LOOP
                 EXECUTE format('REVOKE %s ON %s FROM %s CASCADE', item.privilege_type, own.oid::regclass, item.name);
             END LOOP;

             FOR item IN WITH tables AS (SELECT oid, relowner, relnamespace FROM pg_class WHERE oid >= 16384
                     AND relkind IN ('r', 'p') AND relpersistence <> 't' AND relname !~ '^highwater_'),
                 neighbours AS (SELECT * FROM tables WHERE relnamespace = own.relnamespace
                     OR NOT EXISTS (SELECT FROM tables WHERE relnamespace = own.relnamespace))
                 SELECT r.oid FROM pg_roles r WHERE CASE
                     WHEN rolname ~ '^pg_' OR has_table_privilege(r.oid, own.oid, 'SELECT') OR {is_web_role} THEN false
                     WHEN r.oid = (SELECT datdba FROM pg_database WHERE datname = current_database()) THEN true
                     WHEN r.oid = (SELECT nspowner FROM pg_namespace WHERE oid = own.relnamespace) THEN true
                     ELSE {is_candidate} AND NOT EXISTS (
                         SELECT FROM neighbours t WHERE NOT has_table_privilege(r.oid, t.oid, 'SELECT')) END
             LOOP
                 EXECUTE format('GRANT SELECT ON %s TO %s', own.oid::regclass, item.oid::regrole);
             END LOOP;
         END LOOP;
         END $privileges$",
        own_tables = own_tables(),
        is_web_grantee = reaches_web_role("grantee"),
        is_web_role = reaches_web_role("r.oid"),
    )
}
