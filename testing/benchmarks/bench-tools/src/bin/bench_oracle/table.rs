//! The benchmark table, which has ten columns of common types, and its changes as LogMiner SQL. A
//! row's contents are derived from its number and its revision.

use std::fmt::Write as _;

use highwater_oracle::{ColumnLayout, SupplementalLogging, TableLayout, TableName};

/// Owner of the table.
pub(crate) const OWNER: &str = "SHOP";
/// Name of the table.
pub(crate) const TABLE: &str = "ORDERS";

/// A column's name, type, length, precision, scale and nullability.
type Column = (&'static str, &'static str, Option<u32>, Option<u32>, Option<i32>, bool);

const COLUMNS: [Column; 10] = [
    ("ID", "NUMBER", Some(22), Some(10), Some(0), false),
    ("CUSTOMER", "NUMBER", Some(22), Some(10), Some(0), false),
    ("STATE", "VARCHAR2", Some(12), None, None, false),
    ("NAME", "VARCHAR2", Some(40), None, None, false),
    ("NOTE", "VARCHAR2", Some(200), None, None, true),
    ("QUANTITY", "NUMBER", Some(22), Some(5), Some(0), false),
    ("PRICE", "NUMBER", Some(22), Some(10), Some(2), false),
    ("PLACED", "DATE", Some(7), None, None, false),
    ("CHANGED", "TIMESTAMP(6)", Some(11), None, Some(6), false),
    ("TOKEN", "RAW", Some(8), None, None, false),
];

/// Indexes of the columns that an UPDATE sets.
const SET: [usize; 3] = [2, 5, 8];

const STATES: [&str; 5] = ["NEW", "PAID", "PACKED", "SENT", "RETURNED"];
const FIRST_NAMES: [&str; 8] =
    ["Ada", "Edsger", "Grace", "Barbara", "Donald", "Niklaus", "Tony", "Sean"];
const LAST_NAMES: [&str; 8] =
    ["Lovelace", "Dijkstra", "Hopper", "Liskov", "Knuth", "Wirth", "Hoare", "O''Brien"];
const NOTES: [&str; 7] = [
    "leave it with the neighbour at number 12",
    "ring twice; the bell of the second floor does not work",
    "a present: please no invoice in the box",
    "call before delivery, mornings only, and ask for the porter",
    "fragile",
    "the customer''s own packaging is to be used again",
    "deliver with order 4711, which waits in the warehouse in the harbour",
];

/// Returns the table's layout as the data dictionary would describe it.
pub(crate) fn layout() -> TableLayout {
    let column = |(name, type_name, length, precision, scale, is_nullable): Column| ColumnLayout {
        name: name.to_owned(),
        type_name: type_name.to_owned(),
        length,
        precision,
        scale,
        is_nullable,
    };
    TableLayout {
        name: name(),
        columns: COLUMNS.into_iter().map(column).collect(),
        primary_key: vec!["ID".to_owned()],
        unique_indexes: Vec::new(),
        logging: SupplementalLogging::All,
        last_ddl_us: 0,
    }
}

/// Returns the table's qualified name.
pub(crate) fn name() -> TableName {
    TableName { pdb: None, owner: OWNER.to_owned(), table: TABLE.to_owned() }
}

/// One revision of a row.
#[derive(Clone, Copy)]
pub(crate) struct Row {
    /// The row's primary key.
    pub(crate) number: u64,
    /// The number of times that the row has been updated.
    pub(crate) revision: u64,
}

impl Row {
    /// Returns the row's next revision.
    pub(crate) const fn next(self) -> Self {
        Self { revision: self.revision + 1, ..self }
    }

    /// Returns a deterministic pseudo-random number less than `below` for the column at index
    /// `place`.
    fn draw(self, place: usize, below: u64) -> u64 {
        let revision = if SET.contains(&place) { self.revision } else { 0 };
        mixed(self.number ^ (place as u64) << 48 ^ revision << 56) % below
    }

    fn literal(self, place: usize, sql: &mut String) {
        let draw = |below| self.draw(place, below);
        let pick = |texts: &[&'static str]| texts[draw(texts.len() as u64) as usize];
        let written = match place {
            0 => write!(sql, "'{}'", self.number),
            1 => write!(sql, "'{}'", draw(1_000_000_000)),
            2 => write!(sql, "'{}'", pick(&STATES)),
            3 => write!(sql, "'{} {}'", pick(&FIRST_NAMES), LAST_NAMES[(draw(64) / 8) as usize]),
            4 if draw(8) == 0 => write!(sql, "NULL"),
            4 => write!(sql, "'{}'", pick(&NOTES)),
            5 => write!(sql, "'{}'", 1 + draw(99)),
            6 => write!(sql, "'{}.{}'", 1 + draw(2_000), 1 + draw(9)),
            7 => write!(sql, "TO_DATE('{}', 'YYYY-MM-DD HH24:MI:SS')", Moment(draw(1 << 26))),
            8 => {
                let (moment, micros) = (Moment(draw(1 << 26)), draw(1_000_000));
                write!(sql, "TO_TIMESTAMP('{moment}.{micros:06}000')")
            }
            _ => write!(sql, "HEXTORAW('{:016x}')", draw(u64::MAX)),
        };
        // Writing to a `String` cannot fail.
        let _ = written;
    }

    /// Appends the row's INSERT statement to `sql`.
    pub(crate) fn insert(self, sql: &mut String) {
        sql.push_str("insert into ");
        push_table(sql);
        for (place, (column, ..)) in COLUMNS.iter().enumerate() {
            sql.push_str(if place == 0 { "(\"" } else { ",\"" });
            sql.push_str(column);
            sql.push('"');
        }
        for place in 0..COLUMNS.len() {
            sql.push_str(if place == 0 { ") values (" } else { "," });
            self.literal(place, sql);
        }
        sql.push(')');
    }

    /// Appends the UPDATE statement that produces the next revision. All columns are logged.
    pub(crate) fn update(self, sql: &mut String) {
        sql.push_str("update ");
        push_table(sql);
        for (at, place) in SET.into_iter().enumerate() {
            sql.push_str(if at == 0 { " set " } else { ", " });
            push_column(place, sql);
            sql.push_str(" = ");
            self.next().literal(place, sql);
        }
        self.condition(sql);
    }

    /// Appends the row's DELETE statement to `sql`.
    pub(crate) fn delete(self, sql: &mut String) {
        sql.push_str("delete from ");
        push_table(sql);
        self.condition(sql);
    }

    fn condition(self, sql: &mut String) {
        for place in 0..COLUMNS.len() {
            sql.push_str(if place == 0 { " where " } else { " and " });
            push_column(place, sql);
            let before = sql.len();
            sql.push_str(" = ");
            self.literal(place, sql);
            if sql.ends_with("NULL") {
                sql.truncate(before);
                sql.push_str(" IS NULL");
            }
        }
    }
}

fn push_table(sql: &mut String) {
    for (mark, name) in [("\"", OWNER), ("\".\"", TABLE)] {
        sql.push_str(mark);
        sql.push_str(name);
    }
    sql.push('"');
}

fn push_column(place: usize, sql: &mut String) {
    sql.push('"');
    sql.push_str(COLUMNS[place].0);
    sql.push('"');
}

/// Hashes a seed to a pseudo-random number (SplitMix64).
const fn mixed(seed: u64) -> u64 {
    let seed = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let seed = (seed ^ seed >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let seed = (seed ^ seed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    seed ^ seed >> 31
}

/// A time in seconds, in a simplified calendar whose months all have 28 days.
struct Moment(u64);

impl std::fmt::Display for Moment {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (seconds, days) = (self.0 % 86_400, self.0 / 86_400);
        let (year, month, day) = (2_022 + days / 336, 1 + days / 28 % 12, 1 + days % 28);
        let (hour, minute, second) = (seconds / 3_600, seconds / 60 % 60, seconds % 60);
        write!(f, "{year}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}")
    }
}
