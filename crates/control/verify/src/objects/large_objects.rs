//! Compares PostgreSQL's large objects, which logical replication does not carry.

use std::collections::BTreeSet;

use super::{Scope, name_at};
use crate::catalog::text;
use crate::{Database, Engine, Error, TableName, TableReport};

/// The number of large objects that one statement reads.
const PAGE_OBJECTS: u32 = 100;

/// Lists the columns of type `oid`, of a domain over it such as `lo`, or of an array of it.
const REFERRING_COLUMNS: &str = "\
    SELECT nspname, relname, attname FROM pg_attribute JOIN pg_type t ON t.oid = atttypid
    JOIN pg_class c ON c.oid = attrelid JOIN pg_namespace n ON n.oid = relnamespace
    WHERE relkind = 'r' AND attnum > 0 AND 'oid'::regtype IN (t.oid, typbasetype, typelem)
    AND nspname !~ '^pg_'";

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

/// The PostgreSQL large objects in the source that should also exist in the target.
#[derive(Debug)]
pub struct LargeObjectSelection {
    /// The number of selected objects.
    pub count: u64,
    /// The numbers of the selected objects. `None` selects all objects.
    only: Option<BTreeSet<u32>>,
}

/// A batch of the source's large objects in OID order, with the target's large objects that have
/// the same OIDs.
#[derive(Debug)]
pub struct LargeObjectPage {
    /// The source's objects, in the order of their numbers.
    pub source: Vec<LargeObject>,
    /// The target's objects.
    pub target: Vec<LargeObject>,
}

impl LargeObjectPage {
    /// Returns the selected objects that the target lacks, or has with other contents.
    pub fn differing(&self, selection: &LargeObjectSelection) -> Vec<&LargeObject> {
        let is_selected = |oid: u32| selection.only.as_ref().is_none_or(|only| only.contains(&oid));
        self.source
            .iter()
            .filter(|object| is_selected(object.oid) && !self.target.contains(object))
            .collect()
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
    /// Returns the next batch of a PostgreSQL database's large objects in OID order, starting after
    /// the object `after`.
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
            let oid = text(row, 0).parse().ok()?;
            let size = text(row, 1).parse().ok()?;
            Some(LargeObject { oid, size, digest: text(row, 2).to_owned() })
        };
        let objects: Option<Vec<_>> = rows.iter().map(parse).collect();
        objects.ok_or_else(|| self.session.unusable("a large object has no size"))
    }

    /// Selects the large objects that the target should have when the tables in `scope` are copied.
    ///
    /// `is_hidden` returns true for a column that is not copied. If such a column can refer to
    /// large objects, only the objects that the copied columns refer to are selected.
    ///
    /// # Errors
    /// If a query fails.
    pub async fn select_large_objects(
        &mut self,
        scope: Scope<'_>,
        is_hidden: impl Fn(&TableName, &str) -> bool,
    ) -> Result<LargeObjectSelection, Error> {
        let engine = self.engine;
        let count = match engine {
            Engine::Postgres => self.value("SELECT count(*) FROM pg_largeobject_metadata").await?,
            Engine::MySql => String::new(),
        };
        let all = LargeObjectSelection { count: count.parse().unwrap_or(0), only: None };
        if all.count == 0 {
            return Ok(all);
        }

        let is_copied = |row: &&Vec<String>| {
            let name = name_at(row, 0);
            scope.tables.iter().find(|table| table.name == name).is_some_and(|table| {
                !table.ancestors.iter().chain([&name]).any(|level| is_hidden(level, text(row, 2)))
            })
        };
        let referring = self.rows(REFERRING_COLUMNS).await?;
        let copied: Vec<_> = referring.iter().filter(is_copied).collect();
        // Select all objects if every column that can refer to one is copied. If there is no such
        // column, that applies only when the whole database is in scope.
        if copied.len() == referring.len() && (scope.is_whole || !copied.is_empty()) {
            return Ok(all);
        }

        let mut only = BTreeSet::new();
        for row in copied {
            let sql = format!(
                "SELECT oid FROM pg_largeobject_metadata WHERE oid IN (SELECT unnest(ARRAY[t.{}]::oid[]) FROM ONLY {} t)",
                engine.quoted(text(row, 2)),
                name_at(row, 0).quoted(engine)
            );
            let found = self.rows(&sql).await?;
            only.extend(found.iter().filter_map(|row| text(row, 0).parse::<u32>().ok()));
        }
        Ok(LargeObjectSelection { count: only.len() as u64, only: Some(only) })
    }
}

/// Describes the source's large objects that the target lacks, or has with other contents.
pub(super) async fn differences(
    source: &mut Database,
    target: &mut Database,
    scope: Scope<'_>,
    reports: &[TableReport],
) -> Result<Vec<String>, Error> {
    let is_hidden = |table: &TableName, column: &str| {
        reports.iter().any(|report| {
            report.source == *table
                && report.ignored_columns.iter().any(|ignored| ignored == column)
        })
    };
    let selection = source.select_large_objects(scope, is_hidden).await?;
    let total = selection.count;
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
            differing += next.differing(&selection).len() as u64;
            page = Some(next);
        }
    }

    let sentence =
        format!("{differing} of {total} large objects are missing or differ in the target");
    Ok(Vec::from_iter((differing > 0).then_some(sentence)))
}
