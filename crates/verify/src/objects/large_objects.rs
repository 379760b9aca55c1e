//! Compares PostgreSQL's large objects, which logical replication does not carry.

use super::Scope;
use crate::catalog::text;
use crate::{Database, Engine, Error};

/// The number of large objects that one statement reads.
const PAGE_OBJECTS: u32 = 100;

/// Lists the tables with a column of type `oid`, or of a domain over it such as `lo`.
const REFERRING_TABLES: &str = "\
    SELECT nspname, relname FROM pg_attribute JOIN pg_type t ON t.oid = atttypid
    JOIN pg_class c ON c.oid = attrelid JOIN pg_namespace n ON n.oid = relnamespace
    WHERE attnum > 0 AND 'oid'::regtype IN (t.oid, typbasetype, typelem) AND nspname !~ '^pg_'";

/// A large object of one database.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LargeObject {
    /// The number by which rows refer to the object.
    pub oid: u32,
    /// The length in bytes.
    pub size: u64,
    /// A hash of the contents.
    pub digest: String,
}

/// Consecutive large objects of the source, and the target's objects with the same numbers.
#[derive(Debug)]
pub struct LargeObjectPage {
    /// The source's objects, in the order of their numbers.
    pub source: Vec<LargeObject>,
    /// The target's objects.
    pub target: Vec<LargeObject>,
}

impl LargeObjectPage {
    /// Returns the source's objects that the target lacks, or has with other contents.
    pub fn differing(&self) -> impl Iterator<Item = &LargeObject> {
        self.source.iter().filter(|object| !self.target.contains(object))
    }

    /// Reads the page that follows `previous`, or the first one. Returns `None` after the last page.
    /// Both databases must be PostgreSQL.
    ///
    /// # Errors
    /// If the user may not read an object, or a statement fails.
    pub async fn read(
        source: &mut Database,
        target: &mut Database,
        previous: Option<&Self>,
    ) -> Result<Option<Self>, Error> {
        let source = source.large_objects(previous.and_then(|page| page.source.last())).await?;
        if source.is_empty() {
            return Ok(None);
        }
        let oids: Vec<_> = source.iter().map(|object| format!("'{}'", object.oid)).collect();
        let target = target.large_objects_where(&format!("oid IN ({})", oids.join(", "))).await?;
        Ok(Some(Self { source, target }))
    }
}

impl Database {
    /// Returns a limited number of the large objects of a PostgreSQL database, in the order of their
    /// numbers and beginning after the given one.
    ///
    /// # Errors
    /// If the user may not read an object, or the statement fails.
    pub async fn large_objects(
        &mut self,
        after: Option<&LargeObject>,
    ) -> Result<Vec<LargeObject>, Error> {
        self.large_objects_where(&format!("oid > '{}'", after.map_or(0, |object| object.oid))).await
    }

    async fn large_objects_where(&mut self, condition: &str) -> Result<Vec<LargeObject>, Error> {
        // An object can exceed the limit of a value, so it is hashed in parts. 262144 is INV_READ.
        let sql = format!(
            "SELECT oid, size, (SELECT encode(sha256(string_agg(sha256(lo_get(oid, part, 1048576)), '' ORDER BY part)), 'hex')
                                FROM generate_series(0, size, 1048576) part)
             FROM (SELECT oid, lo_lseek64(lo_open(oid, 262144), 0, 2) AS size
                   FROM (SELECT oid FROM pg_largeobject_metadata WHERE {condition} ORDER BY oid LIMIT {PAGE_OBJECTS}) listed
                   OFFSET 0) sized ORDER BY oid"
        );
        let rows = self.rows(&sql).await?;
        let parse = |row: &Vec<String>| {
            let (oid, size) = (text(row, 0).parse().ok()?, text(row, 1).parse().ok()?);
            Some(LargeObject { oid, size, digest: text(row, 2).to_owned() })
        };
        let objects: Option<Vec<_>> = rows.iter().map(parse).collect();
        objects.ok_or_else(|| self.session.unusable("a large object has no size"))
    }

    /// Returns the number of large objects, or 0 if no table of `scope` can refer to one.
    ///
    /// # Errors
    /// If a query fails.
    pub async fn large_object_count(&mut self, scope: Scope<'_>) -> Result<u64, Error> {
        if self.engine != Engine::Postgres {
            return Ok(0);
        }
        if !scope.is_whole {
            let rows = self.rows(REFERRING_TABLES).await?;
            let mut referring = rows.iter().map(|row| super::name_at(row, 0));
            if !referring.any(|name| scope.tables.iter().any(|table| table.name == name)) {
                return Ok(0);
            }
        }
        Ok(self.value("SELECT count(*) FROM pg_largeobject_metadata").await?.parse().unwrap_or(0))
    }
}

/// Describes the source's large objects that the target lacks, or has with other contents.
pub(super) async fn differences(
    source: &mut Database,
    target: &mut Database,
    scope: Scope<'_>,
) -> Result<Vec<String>, Error> {
    let total = source.large_object_count(scope).await?;
    if total == 0 {
        return Ok(Vec::new());
    }
    if target.engine != Engine::Postgres {
        return Ok(vec![format!("the source has {total} large objects, which MySQL cannot hold")]);
    }
    let mut differing = 0;
    if target.value("SELECT 1 FROM pg_largeobject_metadata LIMIT 1").await?.is_empty() {
        differing = total;
    } else {
        let mut page = None;
        while let Some(next) = LargeObjectPage::read(source, target, page.as_ref()).await? {
            differing += next.differing().count() as u64;
            page = Some(next);
        }
    }
    let sentence =
        format!("{differing} of {total} large objects are missing or differ in the target");
    Ok(Vec::from_iter((differing > 0).then_some(sentence)))
}
