//! Copies PostgreSQL large objects from the source database to the target database, preserving
//! their OIDs.

use highwater_database::WritableSession;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::refused;
use highwater_pipeline_traits::remedy;
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::text::hex;
use highwater_verify::{
    CopyOptions, Database, Engine, LargeObject, LargeObjectPage, LargeObjectSelection, Scope,
    TableName,
};
use sha2::{Digest as _, Sha256};

use crate::checks::administration::owner_grants;

/// The number of bytes that one statement reads from a large object.
const PART_BYTES: usize = 1 << 20;

/// The length of SQL text at which the collected statements are sent to the target.
const BATCH_BYTES: usize = 4 << 20;

/// Lists the other roles to which the user can give an object, and still read it afterwards.
const POSSIBLE_OWNERS: &str = "SELECT rolname FROM pg_roles
    WHERE rolname <> current_user AND pg_has_role(oid, 'USAGE') AND pg_has_role(oid,
        CASE WHEN current_setting('server_version_num')::int < 160000 THEN 'MEMBER' ELSE 'SET' END)";

/// The result of copying large objects to the target database.
pub(super) struct CopiedLargeObjects {
    /// The number of large objects that were written to the target database.
    pub(super) written: u64,
    /// A hash of the source's large objects at the time when they were compared with the target's.
    pub(super) fingerprint: String,
}

/// A running hash of the OIDs and contents of PostgreSQL large objects.
struct LargeObjectHash(Sha256);

impl LargeObjectHash {
    fn new() -> Self {
        Self(Sha256::new())
    }

    fn add(&mut self, objects: &[LargeObject]) {
        for LargeObject { oid, digest, .. } in objects {
            self.0.update(format!("{oid}:{digest},").as_bytes());
        }
    }

    fn text(self) -> String {
        hex(&self.0.finalize())
    }
}

/// Returns a hash of all large objects of a database.
pub(super) async fn fingerprint(source: &mut Database) -> Result<String, CommandError> {
    let mut hash = LargeObjectHash::new();
    let mut page = source.large_objects(None).await?;
    while let Some(last) = page.last() {
        hash.add(&page);
        page = source.large_objects(Some(last)).await?;
    }
    Ok(hash.text())
}

/// Adds the remedy to an error about a large object that the user may not access.
pub(super) fn with_access_remedy(error: CommandError) -> CommandError {
    if error.exit != Exit::Denied {
        return error;
    }
    error.remedy(format!(
        "use the owner of the large objects in the URLs, GRANT that role to the user, or GRANT SELECT ON \
         LARGE OBJECT for each; then {RETRY}"
    ))
}

/// Fails if the cut-over would have to copy large objects, and the source's user may not read all.
pub(super) async fn check_access(
    source: &mut Database,
    scope: Scope<'_>,
    options: &CopyOptions,
) -> Result<(), CommandError> {
    let is_hidden = |table: &TableName, column: &str| options.ignores(table, column);
    if !scope.is_whole && source.select_large_objects(scope, is_hidden).await?.count == 0 {
        return Ok(());
    }

    let Err(error) = fingerprint(source).await else { return Ok(()) };
    if error.exit != Exit::Denied {
        return Err(error);
    }
    let grants = owner_grants(source, "SELECT lomowner FROM pg_largeobject_metadata").await?;
    if grants.is_empty() {
        return Err(with_access_remedy(error));
    }

    let remedy = remedy![format!("run this SQL in the source; then {RETRY}")];
    Err(error.remedy(remedy.with_sql(grants.into_iter().map(|grant| grant + ";"))))
}

/// Copies the selected large objects that are missing or different in the target database. Calling
/// it again repairs an interrupted copy.
///
/// Fails if `may_replace` is false and the target has a large object with the same OID but
/// different contents.
pub(super) async fn copy(
    source: &mut Database,
    target: &mut Database,
    writer: &mut WritableSession,
    selection: &LargeObjectSelection,
    may_replace: bool,
) -> Result<CopiedLargeObjects, CommandError> {
    let mut hash = LargeObjectHash::new();
    let mut written = 0;
    let mut previous = None;
    let roles = target.rows(POSSIBLE_OWNERS).await?.concat();
    while let Some(page) = LargeObjectPage::read(source, target, previous.as_ref()).await? {
        hash.add(&page.source);
        let mut batch = String::new();
        let mut created = Vec::new();
        for LargeObject { oid, size, .. } in page.differing(selection) {
            if page.target.iter().any(|object| object.oid == *oid) {
                if !may_replace {
                    return Err(refused(
                        &format!(
                            "the target has another large object {oid}, which may belong to an application, or to another pipeline or table"
                        ),
                        format!("if it is not needed, run SELECT lo_unlink({oid}) in the target"),
                    ));
                }
                batch += &format!("SELECT lo_unlink('{oid}');");
            }

            batch += &format!("SELECT lo_create('{oid}');");
            for start in (0..*size).step_by(PART_BYTES) {
                let sql = format!("SELECT encode(lo_get('{oid}', {start}, {PART_BYTES}), 'hex')");
                let digits = source.engine.literal(&source.value(&sql).await?);
                batch += &format!("SELECT lo_put('{oid}', {start}, decode({digits}, 'hex'));");
                if batch.len() >= BATCH_BYTES {
                    writer.rows(&std::mem::take(&mut batch)).await?;
                }
            }
            created.push(oid.to_string());
            written += 1;
        }

        batch += &owner_statements(source, &created, &roles).await?;
        writer.rows(&batch).await?;
        previous = Some(page);
    }
    Ok(CopiedLargeObjects { written, fingerprint: hash.text() })
}

/// Returns the statements that give large objects their owners in the source, if those are among the
/// target's `roles`. The application could not read an object that stays with the cut-over's user.
async fn owner_statements(
    source: &mut Database,
    oids: &[String],
    roles: &[String],
) -> Result<String, CommandError> {
    if oids.is_empty() {
        return Ok(String::new());
    }

    let sql = format!(
        "SELECT oid, pg_get_userbyid(lomowner) FROM pg_largeobject_metadata \
         WHERE oid = ANY ('{{{}}}')",
        oids.join(",")
    );
    let mut statements = String::new();
    for row in source.rows(&sql).await? {
        if let [oid, owner] = row.as_slice()
            && roles.contains(owner)
        {
            let owner = Engine::Postgres.quoted(owner);
            statements += &format!("ALTER LARGE OBJECT {oid} OWNER TO {owner};");
        }
    }
    Ok(statements)
}

/// Returns true if one of `tables` has a column that can refer to a large object.
pub(super) async fn are_used_by(
    database: &mut Database,
    tables: &[TableName],
) -> Result<bool, CommandError> {
    if database.engine != Engine::Postgres {
        return Ok(false);
    }
    let sql = "SELECT DISTINCT nspname, relname FROM pg_attribute JOIN pg_class c ON c.oid = attrelid \
               JOIN pg_namespace n ON n.oid = relnamespace JOIN pg_type t ON t.oid = atttypid \
               WHERE attnum > 0 AND 'oid'::regtype::oid IN (t.oid, typbasetype, typelem)";
    let users = database.rows(sql).await?;
    Ok(tables.iter().any(|name| users.contains(&vec![name.schema.clone(), name.table.clone()])))
}
