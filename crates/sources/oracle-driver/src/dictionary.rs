//! Reads the object IDs and column layouts of tables from Oracle's data dictionary, across all
//! containers.

use std::collections::BTreeMap;

use highwater_oracle::schema::is_system_column;
use highwater_oracle::{
    ColumnDefaults, ColumnLayout, ErrorClass, ObjectId, SessionError, SupplementalLogging,
    TableLayout, TableName, TableObject, UniqueIndex,
};

use crate::cells::Cells;
use crate::clock::Clock;
use crate::containers::{Containers, ROOT};
use crate::instance;
use crate::link::Link;
use crate::statement::Statement;

pub(crate) const PDB_LOGGING: &str = "CDB_SUPPLEMENTAL_LOGGING";

/// SQL condition on `CDB_TAB_COLS` that excludes virtual columns. XMLTYPE columns are kept, because
/// Oracle lists them as virtual although their data is stored in hidden columns.
pub(crate) const STORED: &str = "AND (VIRTUAL_COLUMN = 'NO' OR DATA_TYPE = 'XMLTYPE')";

/// Container, owner and name of an object.
type Name = (u32, String, String);

fn name(row: &mut Cells) -> Result<Name, SessionError> {
    Ok((row.number()?, row.text()?, row.text()?))
}

/// Lists the objects whose redo belongs to user tables. For an index-organised table, that includes
/// its top index. Overflow segments and the storage tables of indexes and nested columns are
/// excluded.
pub(crate) fn table_objects(
    link: &mut Link,
    containers: &Containers,
) -> Result<Vec<TableObject>, SessionError> {
    let top_indexes = Statement::select(
        "CON_ID, OWNER, INDEX_NAME, TABLE_OWNER, TABLE_NAME",
        "CDB_INDEXES WHERE INDEX_TYPE = 'IOT - TOP'",
    );
    let top_indexes = BTreeMap::from_iter(
        link.list(top_indexes, |row| Ok((name(row)?, (row.text()?, row.text()?))))?,
    );

    let storage_tables =
        "CDB_TABLES WHERE IOT_TYPE IN ('IOT_OVERFLOW', 'IOT_MAPPING') OR NESTED = 'YES'";
    let storage_tables =
        link.list(Statement::select("CON_ID, OWNER, TABLE_NAME", storage_tables), name)?;

    let from = "CDB_OBJECTS WHERE OBJECT_TYPE IN ('TABLE', 'TABLE PARTITION', 'TABLE SUBPARTITION', 'INDEX', \
                'INDEX PARTITION') AND ORACLE_MAINTAINED = 'N' AND TEMPORARY = 'N' AND SECONDARY = 'N'";
    let objects = link.list(
        Statement::select("CON_ID, OWNER, OBJECT_NAME, OBJECT_ID, OBJECT_TYPE", from),
        |row| {
            let name = name(row)?;
            let number = row.number()?;
            let is_index = row.text()?.starts_with("INDEX");
            let id = ObjectId { container: name.0, number };
            let table = match is_index {
                true => top_indexes.get(&name).cloned(),
                false => (!storage_tables.contains(&name)).then_some((name.1, name.2)),
            };
            let pdb = containers.name_of(id.container);
            // Keep the tables of a visible PDB, or of a database without containers (id 0).
            let table = table.filter(|_| pdb.is_some() || id.container < ROOT);
            Ok(table
                .map(|(owner, table)| TableObject { id, table: TableName { pdb, owner, table } }))
        },
    )?;
    Ok(objects.into_iter().flatten().collect())
}

/// Lists the table objects that have had a new segment since their creation.
pub(crate) fn data_objects(link: &mut Link) -> Result<Vec<(ObjectId, u64)>, SessionError> {
    let from = "CDB_OBJECTS WHERE OBJECT_TYPE IN ('TABLE', 'TABLE PARTITION', 'TABLE SUBPARTITION') \
                AND ORACLE_MAINTAINED = 'N' AND DATA_OBJECT_ID <> OBJECT_ID";
    link.list(Statement::select("CON_ID, OBJECT_ID, DATA_OBJECT_ID", from), |row| {
        Ok((ObjectId { container: row.number()?, number: row.number()? }, row.number()?))
    })
}

/// The dictionary queries for one table.
pub(crate) struct TableViews<'a> {
    pub(crate) link: &'a mut Link,
    pub(crate) container: u32,
    pub(crate) table: &'a TableName,
}

impl TableViews<'_> {
    /// Reads the table's layout with several dictionary queries. The table's last DDL time is
    /// queried last, so that a DDL statement that ran between the queries can be detected.
    pub(crate) fn layout(mut self, clock: Clock) -> Result<Option<TableLayout>, SessionError> {
        let columns: Vec<_> = self.columns()?.into_iter().map(|(column, _)| column).collect();
        let primary_key = self.primary_key()?;
        let unique_indexes = self.unique_indexes(&columns)?;
        let logging = self.logging()?;
        let from = "CDB_OBJECTS WHERE CON_ID = :1 AND OWNER = :2 AND OBJECT_NAME = :3 AND OBJECT_TYPE = 'TABLE' \
                    AND TEMPORARY = 'N' AND SECONDARY = 'N'";
        let last_ddl =
            self.list("LAST_DDL_TIME", from, Cells::seconds)?.pop().filter(|_| !columns.is_empty());
        let last_ddl_us = last_ddl.map(|local_s| clock.time_us(local_s));
        let name = self.table.clone();
        Ok(last_ddl_us.map(|last_ddl_us| TableLayout {
            name,
            columns,
            primary_key,
            unique_indexes,
            logging,
            last_ddl_us,
        }))
    }

    /// Runs a query whose `from` has placeholders for container, owner and table.
    pub(crate) fn list<T>(
        &mut self,
        columns: &str,
        from: &str,
        read: impl FnMut(&mut Cells) -> Result<T, SessionError>,
    ) -> Result<Vec<T>, SessionError> {
        let query = Statement::select(columns, from).bind(self.container);
        self.link.list(query.bind(&*self.table.owner).bind(&*self.table.table), read)
    }

    /// Returns the columns that [`STORED`] leaves out, except the hidden columns that Oracle
    /// creates for indexes and statistics.
    pub(crate) fn virtual_columns(&mut self) -> Result<Vec<String>, SessionError> {
        let from = "CDB_TAB_COLS WHERE CON_ID = :1 AND OWNER = :2 AND TABLE_NAME = :3 \
                    AND VIRTUAL_COLUMN = 'YES' AND DATA_TYPE <> 'XMLTYPE' ORDER BY COLUMN_NAME";
        let listed = self.list("COLUMN_NAME, HIDDEN_COLUMN", from, |row| {
            let name = row.text()?;
            Ok((!(row.is("YES")? && is_system_column(&name))).then_some(name))
        })?;
        Ok(listed.into_iter().flatten().collect())
    }

    /// Returns the stored columns, each with its position. An invisible column has no position.
    pub(crate) fn columns(&mut self) -> Result<Vec<(ColumnLayout, Option<u32>)>, SessionError> {
        let columns = "COLUMN_NAME, DATA_TYPE, CHAR_LENGTH, DATA_LENGTH, DATA_PRECISION, DATA_SCALE, NULLABLE, \
                       COLUMN_ID, HIDDEN_COLUMN";
        let from =
            format!("CDB_TAB_COLS WHERE CON_ID = :1 AND OWNER = :2 AND TABLE_NAME = :3 {STORED}");
        let listed = self.list(columns, &from, |row| {
            let name = row.text()?;
            let type_name = row.text()?;
            let characters = row.number_or_zero()?;
            let bytes = row.number_or_zero()?;
            let length = Some(if type_name == "RAW" { bytes } else { characters })
                .filter(|length| *length > 0);
            let precision = row.optional_number()?;
            let scale = row.optional_number()?;
            let is_nullable = row.is("Y")?;
            let position = row.optional_number::<u32>()?;
            let is_system = row.is("YES")? && is_system_column(&name);
            let column = ColumnLayout { name, type_name, length, precision, scale, is_nullable };
            Ok((!is_system).then_some((column, position)))
        })?;
        let mut columns: Vec<_> = listed.into_iter().flatten().collect();
        // Invisible columns sort last, by name.
        columns.sort_by_cached_key(|(column, at)| (at.is_none(), *at, column.name.clone()));
        Ok(columns)
    }

    /// Returns the names of all stored columns, including hidden ones, by their stored positions.
    pub(crate) fn stored_positions(&mut self) -> Result<BTreeMap<u32, String>, SessionError> {
        let declared = self.columns()?.into_iter().map(|(column, at)| (column.name, at));
        let mut positions = BTreeMap::from_iter(declared);

        // The declared position differs only in a table with virtual, hidden or reordered columns.
        let from = "CDB_TAB_COLS WHERE CON_ID = :1 AND OWNER = :2 AND TABLE_NAME = :3 \
                    AND (COLUMN_ID IS NULL OR SEGMENT_COLUMN_ID IS NULL OR SEGMENT_COLUMN_ID <> COLUMN_ID)";
        let read = |row: &mut Cells| Ok((row.text()?, row.optional_number()?));
        positions.extend(self.list("COLUMN_NAME, SEGMENT_COLUMN_ID", from, read)?);

        Ok(positions.into_iter().filter_map(|(name, at)| Some((at?, name))).collect())
    }

    /// Returns the columns that have a default, or `None` if the table does not exist. The `CDB_`
    /// view lacks the default itself, which is a LONG.
    pub(crate) fn defaults(&mut self) -> Result<Option<ColumnDefaults>, SessionError> {
        let mut defaults = ColumnDefaults {
            columns: self.columns()?.into_iter().map(|(column, _)| column.name).collect(),
            ..Default::default()
        };
        if defaults.columns.is_empty() {
            return Ok(None);
        }

        let stored = "CDB_TAB_COLS WHERE CON_ID = :1 AND OWNER = :2 AND TABLE_NAME = :3 \
                      AND VIRTUAL_COLUMN = 'NO'";
        let from = format!("{stored} AND DEFAULT_LENGTH > 0");
        defaults.defaulted = self.list("COLUMN_NAME", &from, Cells::text)?.into_iter().collect();

        // A guard column is a hidden RAW(126) with a generated name.
        let from = format!(
            "{stored} AND HIDDEN_COLUMN = 'YES' AND DATA_TYPE = 'RAW' AND DATA_LENGTH = 126"
        );
        let mut guards = self.list("COLUMN_NAME", &from, Cells::text)?;
        guards.retain(|name| name.starts_with("SYS_NC"));
        if !guards.is_empty() {
            defaults.set_guards(&guards, &self.stored_positions()?);
        }
        Ok(Some(defaults))
    }

    /// Returns the tables that have an enabled foreign key to this one.
    pub(crate) fn children(&mut self) -> Result<Vec<TableName>, SessionError> {
        let from = "CDB_CONSTRAINTS WHERE CON_ID = :1 AND OWNER = :2 AND TABLE_NAME = :3 \
                    AND CONSTRAINT_TYPE IN ('P', 'U')";
        let from_children = "CDB_CONSTRAINTS WHERE CON_ID = :1 AND R_OWNER = :2 AND R_CONSTRAINT_NAME = :3 \
                             AND STATUS = 'ENABLED'";

        let mut children = Vec::new();
        for key in self.list("CONSTRAINT_NAME", from, Cells::text)? {
            let query = Statement::select("OWNER, TABLE_NAME", from_children).bind(self.container);
            children.extend(self.link.list(query.bind(&*self.table.owner).bind(&*key), pair)?);
        }

        let pdb = &self.table.pdb;
        let children = children.into_iter();
        Ok(children.map(|(owner, table)| TableName { pdb: pdb.clone(), owner, table }).collect())
    }

    fn primary_key(&mut self) -> Result<Vec<String>, SessionError> {
        let from = "CDB_CONSTRAINTS WHERE CON_ID = :1 AND OWNER = :2 AND TABLE_NAME = :3 AND CONSTRAINT_TYPE = 'P' \
                    AND STATUS = 'ENABLED'";
        let Some(constraint) = self.list("CONSTRAINT_NAME", from, Cells::text)?.pop() else {
            return Ok(Vec::new());
        };
        let from = "CDB_CONS_COLUMNS WHERE CON_ID = :1 AND OWNER = :2 AND TABLE_NAME = :3 ORDER BY POSITION";
        Ok(columns_of(&constraint, &self.list("CONSTRAINT_NAME, COLUMN_NAME", from, pair)?))
    }

    /// Returns the unique indexes on NOT NULL columns. A function-based index is excluded, because
    /// its hidden column is not in `columns`.
    fn unique_indexes(
        &mut self,
        columns: &[ColumnLayout],
    ) -> Result<Vec<UniqueIndex>, SessionError> {
        let from = "CDB_INDEXES WHERE CON_ID = :1 AND TABLE_OWNER = :2 AND TABLE_NAME = :3 AND UNIQUENESS = 'UNIQUE' \
                    AND STATUS IN ('VALID', 'N/A') ORDER BY INDEX_NAME";
        let names = self.list("INDEX_NAME", from, Cells::text)?;
        let from = "CDB_IND_COLUMNS WHERE CON_ID = :1 AND TABLE_OWNER = :2 AND TABLE_NAME = :3 ORDER BY COLUMN_POSITION";
        let indexed = if names.is_empty() {
            Vec::new()
        } else {
            self.list("INDEX_NAME, COLUMN_NAME", from, pair)?
        };
        let is_required = |name: &String| {
            columns.iter().any(|column| column.name == *name && !column.is_nullable)
        };
        let indexes = names
            .into_iter()
            .map(|name| UniqueIndex { columns: columns_of(&name, &indexed), name });
        Ok(indexes
            .filter(|index| !index.columns.is_empty() && index.columns.iter().all(is_required))
            .collect())
    }

    fn logging(&mut self) -> Result<SupplementalLogging, SessionError> {
        let from = "CDB_LOG_GROUPS WHERE CON_ID = :1 AND OWNER = :2 AND TABLE_NAME = :3";
        let groups = self.list("LOG_GROUP_TYPE", from, Cells::text)?;
        let has = |kind: &str| groups.iter().any(|group| group == kind);
        if has("ALL COLUMN LOGGING") {
            return Ok(SupplementalLogging::All);
        }
        Ok(match instance::logging(self.link)? {
            SupplementalLogging::None if has("PRIMARY KEY LOGGING") => {
                SupplementalLogging::PrimaryKey
            }
            SupplementalLogging::None if self.table.pdb.is_some() => self.logging_of_pdb()?,
            of_all_tables => of_all_tables,
        })
    }

    /// Reads the supplemental logging level of a pluggable database, which can be higher than the
    /// root container's.
    ///
    /// A database user created by an earlier Highwater release lacks the privilege for this query.
    /// The level is then reported as `None`.
    fn logging_of_pdb(&mut self) -> Result<SupplementalLogging, SessionError> {
        let query = Statement::select(
            "ALL_COLUMN, PRIMARY_KEY",
            &format!("{PDB_LOGGING} WHERE CON_ID = :1"),
        );
        match self.link.list(query.bind(self.container), instance::logging_level) {
            Err(error) if error.class == ErrorClass::Privilege => Ok(SupplementalLogging::None),
            levels => Ok(levels?.pop().unwrap_or(SupplementalLogging::None)),
        }
    }
}

fn pair(row: &mut Cells) -> Result<(String, String), SessionError> {
    Ok((row.text()?, row.text()?))
}

fn columns_of(name: &str, pairs: &[(String, String)]) -> Vec<String> {
    pairs.iter().filter(|(of, _)| of == name).map(|(_, column)| column.clone()).collect()
}
