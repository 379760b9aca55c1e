//! Compares a source that cannot compute checksums, such as Oracle, with its copy. The source's
//! connector reads the rows, and both sides are hashed in this process.
//!
//! `value` predicts the text that the target prints for a value, and `sides` reads both sides.

mod sides;
mod value;

use std::collections::{BTreeMap, BTreeSet};

use highwater_connector::rows::{
    ReadCause, ReadError, ReadLayout, ReadTable, ReadValue, RowChoice, RowReader,
};

pub(crate) use self::sides::{RowMatch, RowSides};
pub(crate) use self::value::Conversion;
use crate::report::incomplete;
use crate::{Cause, Database, Error, Listed, StreamedTarget, TableName};

/// The copy that a [`RowSource`] is compared with.
pub enum RowTarget<'a> {
    /// A PostgreSQL, MySQL or MariaDB database.
    Database(&'a mut Database),
    /// Tables that can only be read whole.
    Streamed(&'a dyn StreamedTarget),
}

/// A session on a source whose rows are read through its connector.
pub struct RowSource {
    reader: Box<dyn RowReader>,
    tables: BTreeMap<TableName, ReadTable>,
    /// For each table, phrases such as `column X, because …`.
    unchecked: BTreeMap<TableName, BTreeSet<String>>,
}

fn failure(ReadError { cause, code, what, .. }: ReadError) -> Error {
    let cause = match cause {
        ReadCause::Connection => Cause::Connection,
        ReadCause::Login => Cause::Login,
        ReadCause::Denied => Cause::Denied,
        _ => Cause::Statement,
    };
    Error { cause, code, what: format!("source: {what}") }
}

impl RowSource {
    /// Logs in, and lists the tables.
    ///
    /// # Errors
    /// If the source is unreachable, or rejects the login.
    pub async fn open(reader: Box<dyn RowReader>) -> Result<Self, Error> {
        let mut source = Self { reader, tables: BTreeMap::new(), unchecked: BTreeMap::new() };
        source.refresh().await?;
        Ok(source)
    }

    /// Lists the tables again.
    ///
    /// # Errors
    /// If a request fails.
    pub async fn refresh(&mut self) -> Result<(), Error> {
        let tables = self.reader.tables().await.map_err(failure)?;
        self.tables = tables.into_iter().map(|it| (TableName::described(&it.name), it)).collect();
        Ok(())
    }

    /// Returns the selected tables, including those that the connector cannot capture.
    pub fn tables(&self) -> Vec<Listed> {
        let listed = |name: &TableName| Listed {
            name: name.clone(),
            is_partitioned: false,
            ancestors: Vec::new(),
        };
        self.tables.keys().map(listed).collect()
    }

    /// Returns the reason why the connector does not capture a selected table.
    pub fn uncaptured(&self, table: &TableName) -> Option<&str> {
        self.tables.get(table)?.uncaptured.as_deref()
    }

    /// Returns true if a table has the column `name`, which may be qualified with its table.
    ///
    /// # Errors
    /// If the connection breaks.
    pub async fn has_column(&mut self, name: &str) -> Result<bool, Error> {
        for (table, read) in &self.tables {
            match self.reader.layout(read).await.map_err(failure) {
                Ok(it) if it.columns.iter().any(|it| table.is_column(&it.name, name)) => {
                    return Ok(true);
                }
                Err(error) if error.cause == Cause::Connection => return Err(error),
                _ => {}
            }
        }
        Ok(false)
    }

    /// Describes each column whose values could not all be compared so far.
    pub fn unchecked(&self) -> Vec<String> {
        let tables = self.unchecked.iter();
        tables.flat_map(|(table, all)| all.iter().map(move |it| format!("{table}: {it}"))).collect()
    }

    pub(crate) fn first_unchecked(&self, table: &TableName) -> Option<String> {
        self.unchecked.get(table)?.first().cloned()
    }

    fn note_unchecked(&mut self, table: &TableName, what: String) {
        self.unchecked.entry(table.clone()).or_default().insert(what);
    }

    fn table(&self, name: &TableName) -> Result<&ReadTable, Error> {
        let gone = || incomplete("source: the table no longer exists".to_owned());
        self.tables.get(name).ok_or_else(gone)
    }

    async fn layout(&mut self, name: &TableName) -> Result<ReadLayout, Error> {
        let table = self.table(name)?.clone();
        if let Some(reason) = &table.uncaptured {
            let what = format!("the table is not copied, because {reason}");
            let remedy = "capture it, or name the other tables with highwater verify --tables";
            return Err(incomplete(format!("{what}; {remedy}")));
        }
        self.reader.layout(&table).await.map_err(failure)
    }

    async fn sample(
        &mut self,
        name: &TableName,
        columns: &[&str],
        rows: usize,
        take: &mut dyn FnMut(Vec<ReadValue>),
    ) -> Result<(), Error> {
        let table = self.table(name)?.clone();
        self.reader.sample(&table, columns, rows, take).await.map_err(failure)
    }

    async fn read(
        &mut self,
        name: &TableName,
        columns: &[&str],
        rows: RowChoice<'_>,
        take: &mut dyn FnMut(Vec<ReadValue>),
    ) -> Result<Option<Vec<String>>, Error> {
        let table = self.table(name)?.clone();
        let next = self.reader.read(&table, columns, rows, take).await.map_err(failure)?;
        match (rows, next) {
            (RowChoice::Page { after, .. }, Some(next)) if next == after => {
                Err(incomplete("source: the key does not divide the table into pages".to_owned()))
            }
            (_, next) => Ok(next),
        }
    }
}
