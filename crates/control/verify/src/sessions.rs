//! The steps of `stepwise` for either kind of source.

use crate::read::LOOKUP_KEYS;
use crate::rows::{RowMatch, RowSides};
use crate::scan::PageScan;
use crate::{
    ComparedRange, CopiedTable, CopyOptions, Cursor, Database, Error, Listed, Matching, RowSource,
    RowTarget, Suspects, TablePair,
};

/// The sessions on a source and on the database that has its copy.
pub enum Sessions {
    /// Both sides compute checksums.
    Databases(Box<[Database; 2]>),
    /// The source's connector reads the rows.
    Rows(RowSource, Box<Database>),
}

impl Sessions {
    /// Lists the source's present tables.
    ///
    /// # Errors
    /// If a statement fails.
    pub async fn tables(&mut self) -> Result<Vec<Listed>, Error> {
        match self {
            Self::Databases(both) => both[0].tables().await,
            Self::Rows(source, _) => source.refresh().await.map(|()| source.tables()),
        }
    }

    /// Pairs the selected tables with their copies.
    ///
    /// # Errors
    /// If a statement fails.
    pub async fn copies(
        &mut self,
        tables: &[Listed],
        options: &CopyOptions,
    ) -> Result<Vec<CopiedTable>, Error> {
        match self {
            Self::Databases(both) => CopiedTable::list(both, tables, options).await,
            Self::Rows(source, target) => {
                let names: Vec<_> = tables.iter().map(|table| table.name.clone()).collect();
                let target = RowTarget::Database(target);
                let copies = RowSides { source, target, options }.copies(&names).await?;
                Ok(names.into_iter().zip(copies).map(|(a, b)| CopiedTable::whole(a, b)).collect())
            }
        }
    }

    /// Reads both definitions, and matches their columns.
    ///
    /// # Errors
    /// If a statement fails, or the source no longer has the table.
    pub async fn matching(
        &mut self,
        table: &CopiedTable,
        options: &CopyOptions,
    ) -> Result<Matching, Error> {
        let mut sides = match self {
            Self::Databases(both) => return table.matching(both, options).await,
            Self::Rows(source, target) => {
                RowSides { source, target: RowTarget::Database(target), options }
            }
        };
        let columns = match sides.pair(table.source(), table.target()).await? {
            None => Vec::new(),
            // Without a key, a sample of the rows can be a read of the whole table.
            Some(pair) if pair.sides[0].key.is_empty() => return Ok(Matching::NoKey),
            Some(pair) if !pair.missing_columns.is_empty() => pair.missing_columns,
            Some(pair) => return Ok(Matching::Comparable(TablePair::new(pair, table, options))),
        };
        let has_values = sides.has_values(table.source(), &columns).await?;
        Ok(Matching::Lacking { columns, has_values })
    }

    /// Does what [`TablePair::next_range`] does.
    ///
    /// # Errors
    /// If a statement fails.
    pub async fn next_range(
        &mut self,
        table: &TablePair,
        cursor: &mut Cursor,
        allows_extra: bool,
    ) -> Result<ComparedRange, Error> {
        match self {
            Self::Databases(both) => table.next_range(both, cursor, allows_extra).await,
            Self::Rows(source, target) => {
                let options = &table.0.options;
                let table = row_match(table);
                PageScan { source, target, options, table, allows_extra }.advance(cursor).await
            }
        }
    }

    /// Does what [`TablePair::reread`] does.
    ///
    /// # Errors
    /// If a statement fails.
    pub async fn reread(
        &mut self,
        table: &TablePair,
        suspects: &mut Suspects,
    ) -> Result<bool, Error> {
        let mut sides = match self {
            Self::Databases(both) => return table.reread(both, suspects).await,
            Self::Rows(source, target) => {
                RowSides { source, target: RowTarget::Database(target), options: &table.0.options }
            }
        };
        let mut is_changing = false;
        for keys in suspects.keys().chunks(LOOKUP_KEYS) {
            is_changing |=
                suspects.observe(keys, sides.look_up(row_match(table), keys, false).await?);
        }
        Ok(is_changing)
    }
}

fn row_match(TablePair(table): &TablePair) -> RowMatch<'_> {
    RowMatch { name: &table.name, pair: &table.pair }
}
