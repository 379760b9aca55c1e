//! The tables that exist at the start.

use highwater_oracle::{SupplementalLogging, TableName};

use crate::activity::partition::FIRST_PARTITIONS;
use crate::quirk::Quirk;
use crate::settings::SimulationSettings;
use crate::storage::column::{Column, ColumnType};
use crate::storage::table::{Kind, Layout, Table};

/// The owner of the captured tables. No other owner's tables are captured.
pub const CAPTURED_OWNER: &str = "SHOP";
/// The owner of the uncaptured tables.
pub(crate) const OTHER_OWNER: &str = "LEDGER";

/// The first `OBJECT_ID` in every container. Each container allocates its own ids.
pub(crate) const FIRST_OBJECT: u64 = 70_000;
/// The first `CON_ID` after the root and the seed.
const FIRST_PDB: u32 = 3;

/// Returns the containers' ids and PDB names.
pub(crate) fn containers(settings: &SimulationSettings) -> Vec<(u32, Option<String>)> {
    match settings.pdb_count() {
        0 => vec![(0, None)],
        pdbs => (0..pdbs).map(|pdb| (FIRST_PDB + pdb, Some(format!("PDB{}", pdb + 1)))).collect(),
    }
}

/// Creates the tables of every container. The creation order differs between containers, so that
/// the same object number denotes different tables.
pub(crate) fn tables(settings: &SimulationSettings) -> Vec<Table> {
    let mut tables = Vec::new();
    for (container, pdb) in containers(settings) {
        let mut designs = designs(settings);
        let length = designs.len();
        designs.rotate_left(container as usize % length);
        let mut object = FIRST_OBJECT;
        for design in designs {
            tables.push(design.create(container, pdb.clone(), &mut object));
        }
    }
    tables
}

/// The definition of an initial table.
struct Design {
    owner: &'static str,
    name: &'static str,
    kind: Kind,
    columns: Vec<Column>,
    key: Vec<usize>,
    logging: SupplementalLogging,
}

impl Design {
    fn create(self, container: u32, pdb: Option<String>, object: &mut u64) -> Table {
        let name = TableName { pdb, owner: self.owner.to_owned(), table: self.name.to_owned() };
        let layout = Layout {
            name,
            version: 1,
            columns: self.columns,
            key: self.key,
            logging: self.logging,
            kind: self.kind,
        };
        let own = *object + 1;
        let objects = match self.kind {
            Kind::Partitioned => (1..=FIRST_PARTITIONS as u64).map(|part| own + part).collect(),
            // The number of the top index.
            Kind::IndexOrganised => vec![own + 1],
            Kind::Heap | Kind::Unsupported => vec![own],
        };
        *object = objects.iter().copied().fold(own, u64::max);
        Table::new(container, layout, own, objects)
    }
}

fn designs(settings: &SimulationSettings) -> Vec<Design> {
    let mut designs = vec![orders(), journal(), items()];
    let by_quirk: [(Quirk, fn() -> Design); 5] = [
        (Quirk::SplitStatements, wide),
        (Quirk::Unsupported, exotic),
        (Quirk::Partitions, sales),
        (Quirk::IndexOrganised, prices),
        (Quirk::LobPieces, docs),
    ];
    let wanted = by_quirk.into_iter().filter(|(quirk, _)| settings.has(*quirk));
    designs.extend(wanted.map(|(_, design)| design()));
    designs
}

/// Defines a partitioned table.
fn sales() -> Design {
    Design {
        owner: CAPTURED_OWNER,
        name: "SALES",
        kind: Kind::Partitioned,
        columns: vec![
            Column::required("ID", ColumnType::NumberOf(10, 0)),
            Column::new("REGION", ColumnType::Varchar2(20)),
            Column::new("AMOUNT", ColumnType::NumberOf(12, 2)),
        ],
        key: vec![0],
        logging: SupplementalLogging::All,
    }
}

/// Defines a table with LOB columns.
fn docs() -> Design {
    Design {
        owner: CAPTURED_OWNER,
        name: "DOCS",
        kind: Kind::Heap,
        columns: vec![
            Column::required("ID", ColumnType::NumberOf(10, 0)),
            Column::new("BODY", ColumnType::Clob),
            Column::new("TITLE", ColumnType::Varchar2(60)),
            Column::new("NOTE", ColumnType::NClob),
            Column::new("SCAN", ColumnType::Blob),
            Column::new("WRITTEN", ColumnType::Date),
        ],
        key: vec![0],
        logging: SupplementalLogging::All,
    }
}

/// Defines an index-organised table.
fn prices() -> Design {
    Design {
        owner: CAPTURED_OWNER,
        name: "PRICES",
        kind: Kind::IndexOrganised,
        columns: vec![
            Column::required("ID", ColumnType::NumberOf(10, 0)),
            Column::new("PRICE", ColumnType::Number),
            Column::new("VALID", ColumnType::Date),
        ],
        key: vec![0],
        logging: SupplementalLogging::All,
    }
}

/// Defines a table whose statements are about twice as long as one LogMiner row holds.
fn wide() -> Design {
    let mut columns = vec![Column::required("ID", ColumnType::NumberOf(10, 0))];
    columns.extend(
        (1..=12).map(|place| Column::new(&format!("TEXT_{place}"), ColumnType::Varchar2(900))),
    );
    Design {
        owner: CAPTURED_OWNER,
        name: "WIDE",
        kind: Kind::Heap,
        columns,
        key: vec![0],
        logging: SupplementalLogging::All,
    }
}

/// Defines a table with a type that LogMiner does not support.
fn exotic() -> Design {
    Design {
        owner: CAPTURED_OWNER,
        name: "EXOTIC",
        kind: Kind::Unsupported,
        columns: vec![
            Column::required("ID", ColumnType::NumberOf(10, 0)),
            Column::new("PLACE", ColumnType::Varchar2(40)),
        ],
        key: vec![0],
        logging: SupplementalLogging::All,
    }
}

/// Defines a table with supplemental logging of all columns.
fn orders() -> Design {
    Design {
        owner: CAPTURED_OWNER,
        name: "ORDERS",
        kind: Kind::Heap,
        columns: vec![
            Column::required("ID", ColumnType::NumberOf(10, 0)),
            Column::required("CUSTOMER", ColumnType::Varchar2(60)),
            Column::new("AMOUNT", ColumnType::NumberOf(12, 2)),
            Column::new("NOTE", ColumnType::Varchar2(200)),
            Column::new("PLACED", ColumnType::Date),
            Column::new("SEEN", ColumnType::Timestamp(6)),
            Column::new("STATE", ColumnType::Char(8)),
        ],
        key: vec![0],
        logging: SupplementalLogging::All,
    }
}

/// Defines a table with the rarer types and a two-column key. Only the key is supplementally
/// logged.
fn items() -> Design {
    Design {
        owner: CAPTURED_OWNER,
        name: "ITEMS",
        kind: Kind::Heap,
        columns: vec![
            Column::new("SKU", ColumnType::NVarchar2(60)),
            Column::required("ORDER_ID", ColumnType::NumberOf(10, 0)),
            Column::required("LINE", ColumnType::NumberOf(4, 0)),
            Column::new("Unit price", ColumnType::Number),
            Column::new("RATE", ColumnType::BinaryFloat),
            Column::new("WEIGHT", ColumnType::BinaryDouble),
            Column::new("TOKEN", ColumnType::Raw(16)),
            Column::new("PACKED", ColumnType::TimestampTz),
            Column::new("SENT", ColumnType::TimestampLtz),
            Column::new("SPAN", ColumnType::DayToSecond),
            Column::new("TERM", ColumnType::YearToMonth),
        ],
        key: vec![1, 2],
        logging: SupplementalLogging::PrimaryKey,
    }
}

/// Returns the design of a table that is not captured.
fn journal() -> Design {
    Design {
        owner: OTHER_OWNER,
        name: "JOURNAL",
        kind: Kind::Heap,
        columns: vec![
            Column::required("ID", ColumnType::NumberOf(10, 0)),
            Column::new("TEXT", ColumnType::Varchar2(100)),
        ],
        key: vec![0],
        logging: SupplementalLogging::All,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn object_ids_repeat_across_containers() {
        let settings = SimulationSettings { pdbs: 2, ..SimulationSettings::default() };
        let tables = tables(&settings);
        let captured = |table: &&Table| table.is_captured;
        let twins = tables.iter().filter(captured).any(|table| {
            tables.iter().any(|other| {
                other.container != table.container
                    && other.objects == table.objects
                    && !other.is_captured
            })
        });
        assert!(twins);
    }
}
