//! Matches the columns of a source table with those of its target table, and builds the queries for
//! each database.

use highwater_database::Fields;
use highwater_database::conversion::Rules;

use crate::catalog::Table;
use crate::column::{Column, Kind};
use crate::conversion::converted;
use crate::form::{Form, RowHash, postgres_hash, sha256};
use crate::rows::Conversion;
use crate::shape::ComparedShape;
use crate::{Engine, Error};

/// The column with which the sink's `soft_delete` mode marks deleted rows.
const DELETED: &str = "__deleted";

/// Number of buckets into which the rows of a table without a key are grouped. Each has a checksum.
const BUCKETS: u32 = 4096;

/// Number of leading columns whose values identify a row without a key in reports.
pub(crate) const LABEL_COLUMNS: usize = 8;
pub(crate) const LABEL_CHARACTERS: usize = 40;

/// The values of a row's key columns, as text. For a table without a key, it is a hash of the row,
/// leaving out float and JSON columns.
pub(crate) type Key = Vec<String>;

/// The rows that a statement reads.
#[derive(Clone, Copy)]
pub(crate) enum Selection<'a> {
    /// The rows whose key is greater than the first bound and at most the second, in the queried
    /// database's sort order. `None` means unbounded.
    Range(Option<&'a Key>, Option<&'a Key>),
    Keys(&'a [Key]),
    Buckets(&'a [String]),
}

/// A source table and its target table, with their columns matched for comparison.
#[derive(Clone)]
pub(crate) struct Pair {
    /// The source at index 0, and the target at index 1. Their columns correspond by position.
    pub(crate) sides: [Side; 2],
    /// The source's columns that the target lacks.
    pub(crate) missing_columns: Vec<String>,
    /// The source's columns that are left out on purpose.
    pub(crate) ignored_columns: Vec<String>,
    pub(crate) shape: ComparedShape,
    /// Whether a hashed row also has its values, because a join needs them.
    pub(crate) keeps_values: bool,
    /// The positions of the columns whose values this process hashes after a query.
    hashed: Vec<usize>,
    rules: Rules,
}

impl Pair {
    pub(crate) fn new(
        source: &Table,
        target: &Table,
        rules: Rules,
        shape: ComparedShape,
        is_ignored: impl Fn(&str) -> bool,
    ) -> Result<Self, Error> {
        let mut columns = [Vec::new(), Vec::new()];
        let mut missing_columns = Vec::new();
        let mut ignored_columns = Vec::new();
        for column in &source.columns {
            let name = shape.copy_name(&column.name);
            // MySQL ignores the case of column names.
            let is_alike = |it: &&Column| {
                it.engine == Engine::MySql && it.name.to_lowercase() == name.to_lowercase()
            };
            let copy = target.columns.iter().find(|it| it.name == name);
            match copy.or_else(|| target.columns.iter().find(is_alike)) {
                _ if is_ignored(&column.name) => ignored_columns.push(column.name.clone()),
                None if column.is_generated => ignored_columns.push(column.name.clone()),
                None => missing_columns.push(column.name.clone()),
                Some(copy) => {
                    shape.require_key(&column.name)?;
                    let form = Form::of(column.kind, copy.kind);
                    columns[0].push((column.clone(), form));
                    // If the sink removes the padding, trailing spaces in the target are a difference.
                    let is_trimmed = rules.trims_padding
                        && matches!(form, Form::Padded(_))
                        && copy.kind == Kind::Text;
                    columns[1].push((copy.clone(), if is_trimmed { Form::Text } else { form }));
                }
            }
        }

        // A key is usable if all of its columns are compared, not nullable, and exact as literals.
        let key_part = |name: &String| {
            columns[0].iter().zip(&columns[1]).position(|((own, _), (copy, _))| {
                own.name == *name
                    && !own.is_nullable
                    && own.kind.can_be_key()
                    && copy.kind.can_be_key()
            })
        };
        let usable_key =
            |names: &Vec<String>| names.iter().map(key_part).collect::<Option<Vec<_>>>();
        // A masked value cannot be looked up in the source.
        let is_unmasked =
            |names: &&Vec<String>| names.iter().all(|name| shape.mask(name).is_none());
        let key = source.keys.iter().filter(is_unmasked).find_map(usable_key);
        // Hashing keeps values distinct, so a hashed key can still divide one side into pages.
        let is_distinct = |names: &&Vec<String>| {
            names.iter().all(|name| shape.mask(name).is_none() || shape.is_hashed(name))
        };
        let page_key = source.keys.iter().filter(is_distinct).find_map(usable_key);

        let find_marker =
            |table: &Table| table.columns.iter().find(|it| it.name == DELETED).cloned();
        let side = |table: &Table, columns, deleted| Side {
            engine: table.engine,
            from: table.from.clone(),
            columns,
            key: key.clone().unwrap_or_default(),
            page_key: page_key.clone().unwrap_or_default(),
            filter: None,
            deleted,
        };
        // If the source has a column of that name, it is data and not the sink's marker.
        let marker = find_marker(target).filter(|_| find_marker(source).is_none());
        let [mut own, copies] = columns;
        // The sink's conversion rules apply to every column outside the key.
        for (at, ((column, form), (copy, _))) in own.iter_mut().zip(&copies).enumerate() {
            if !key.iter().flatten().any(|part| *part == at) {
                column.converted = converted(rules, *form, column, copy);
            }
        }
        let sides = [side(source, own, None), side(target, copies, marker)];
        Ok(Self {
            sides,
            missing_columns,
            ignored_columns,
            shape,
            keeps_values: false,
            hashed: Vec::new(),
            rules,
        })
    }

    /// Adds the condition and the masks to the queries of a source with SQL.
    pub(crate) fn shape_queries(&mut self, table: &Table) -> Result<(), Error> {
        let [source, target] = &mut self.sides;
        source.filter = self.shape.filter(table)?;

        let columns = source.columns.iter_mut().zip(&mut target.columns);
        for (at, ((column, form), (copy, copy_form))) in columns.enumerate() {
            let Some(mask) = self.shape.mask(&column.name) else { continue };
            if self.shape.is_hashed(&column.name) {
                // The sink converts the hash, and never sees the original.
                column.converted = Some(column.text());
                self.hashed.push(at);
                continue;
            }

            // `Form::token` ignores `converted` for binary values, so compare them as text.
            if *form == Form::Binary {
                *form = Form::Text;
                *copy_form = Form::Text;
            }

            // Any other mask replaces each value except NULL with the same constant.
            let conversion = Conversion {
                source: column.kind,
                target: copy,
                rules: self.rules,
                truncates_times: false,
                is_key: false,
            };
            let constant = mask.apply(Some("")).and_then(|text| conversion.expected(text));
            let constant = constant.map_or("NULL".to_owned(), |text| column.engine.literal(&text));
            let is_null = column.null_test();
            column.converted = Some(format!("CASE WHEN {is_null} THEN NULL ELSE {constant} END"));
        }
        Ok(())
    }

    /// Returns true if the source cannot compute the checksum of a row.
    pub(crate) const fn has_hashes(&self) -> bool {
        !self.hashed.is_empty()
    }

    /// Returns true if every key of the table has a hashed column.
    pub(crate) fn has_hashed_key(&self) -> bool {
        let source = &self.sides[0];
        let is_hashed = |at: &usize| self.shape.is_hashed(&source.columns[*at].0.name);
        source.key.is_empty() && source.page_key.iter().any(is_hashed)
    }

    /// Applies the mask `hash` to a result row of the source's [`Side::texts`].
    pub(crate) fn apply_hashes(&self, fields: &mut Fields) {
        for at in &self.hashed {
            let (column, form) = &self.sides[0].columns[*at];
            let Some(mask) = self.shape.mask(&column.name) else { continue };
            let Some(field) = fields.get_mut(*at) else { continue };

            *field = mask.apply(field.as_deref());
            // A hash is padded like the column's other values, which the query trims.
            if let (Some(text), Form::Padded(_)) = (field, form) {
                text.truncate(text.trim_end_matches(' ').len());
            }
        }
    }

    /// Hashes the value of the column at index `at`, as the query from [`Side::details`] returned
    /// it. Equal values in the source and the target get equal hashes.
    pub(crate) fn digest(&self, at: usize, detail: Option<&str>) -> u64 {
        let (_, form) = &self.sides[0].columns[at];
        let (copy, _) = &self.sides[1].columns[at];
        // PostgreSQL's `json` and MariaDB's JSON store any document as it is.
        let is_parsed =
            copy.kind == Kind::Json && (copy.engine == Engine::MySql || copy.type_name == "jsonb");
        let document =
            detail.filter(|_| is_parsed).map(|text| self.rules.converted_json(text, copy.engine));
        form.digest(document.as_deref().or(detail))
    }
}

/// The compared columns of a table on one side: the source or the target.
#[derive(Clone)]
pub(crate) struct Side {
    engine: Engine,
    from: String,
    pub(crate) columns: Vec<(Column, Form)>,
    /// The key, as positions in `columns`. It is empty if the table has no usable key.
    pub(crate) key: Vec<usize>,
    /// A key whose columns may be masked with a hash. Such a key divides this side into pages, but
    /// cannot be used to look up the other side's rows.
    page_key: Vec<usize>,
    /// The condition of the rows that the copy should have.
    filter: Option<String>,
    /// The column that marks soft-deleted rows, which queries leave out.
    deleted: Option<Column>,
}

impl Side {
    /// Returns this side with a key whose ranges cover all its rows, if it has one.
    pub(crate) fn paged(&self) -> Self {
        let mut side = self.clone();
        if self.key.is_empty() && self.page_key.iter().all(|at| !self.columns[*at].0.is_nullable) {
            side.key.clone_from(&self.page_key);
        }
        side
    }

    fn key_columns(&self) -> impl Iterator<Item = &(Column, Form)> {
        self.key.iter().map(|at| &self.columns[*at])
    }

    /// Returns the columns whose values name a row in the report.
    pub(crate) fn label_columns(&self) -> Vec<&(Column, Form)> {
        match self.key.is_empty() {
            true => self.columns.iter().take(LABEL_COLUMNS).collect(),
            false => self.key_columns().collect(),
        }
    }

    /// Returns the number of key fields at the start of each result row of [`Self::hashes`] and
    /// [`Self::details`].
    pub(crate) fn key_width(&self) -> usize {
        self.key.len().max(1)
    }

    /// Returns an SQL expression for a hash of a row's columns whose form `includes` accepts.
    ///
    /// The hash is an integer of 60 or 64 bits, so that the databases can sum hashes without rounding.
    fn hash(&self, includes: fn(Form) -> bool, function: RowHash) -> String {
        let columns = self.columns.iter().filter(|(_, form)| includes(*form));
        let tokens =
            columns.map(|(column, form)| form.token(column, function)).chain(["''".to_owned()]);
        let engine = self.engine;
        let tokens = joined(tokens, ", ");
        match engine {
            // A PostgreSQL function takes at most 100 arguments.
            Engine::Postgres => {
                let row = format!("array_to_string(ARRAY[{tokens}], ',')");
                match function {
                    RowHash::Postgres => postgres_hash(&row),
                    RowHash::Portable => {
                        format!("('x' || left({}, 15))::bit(60)::int8", sha256(engine, &row))
                    }
                }
            }
            Engine::MySql => {
                let hash = sha256(engine, &format!("CONCAT_WS(',', {tokens})"));
                format!("CAST(CONV(LEFT({hash}, 15), 16, 10) AS UNSIGNED)")
            }
        }
    }

    /// Returns the SQL select list for the key, or for a hash of the row if there is no key.
    fn key_fields(&self) -> String {
        match self.key.is_empty() {
            true => self.hash(Form::is_exact, RowHash::Portable),
            false => joined(self.key_columns().map(|(column, form)| form.text(column)), ", "),
        }
    }

    fn bucket(&self) -> String {
        format!("MOD({}, {BUCKETS})", self.hash(Form::is_exact, RowHash::Portable))
    }

    fn select(&self, fields: &str, conditions: impl IntoIterator<Item = String>) -> String {
        self.select_unfiltered(fields, conditions.into_iter().chain(self.filter.clone()))
    }

    fn select_unfiltered(
        &self,
        fields: &str,
        conditions: impl IntoIterator<Item = String>,
    ) -> String {
        let live = self
            .deleted
            .iter()
            .map(|column| format!("COALESCE({}, '') NOT IN ('1', 'true')", column.normal()));
        let conditions = conditions.into_iter().chain(live).map(|it| format!("({it})"));
        let conditions = joined(conditions.chain(["TRUE".to_owned()]), " AND ");
        format!("SELECT {fields} FROM {} t WHERE {conditions}", self.from)
    }

    fn conditions(&self, selection: Selection<'_>) -> Vec<String> {
        match selection {
            Selection::Range(after, last) => {
                let after = after.map(|key| self.bound(key, ">", ">"));
                after.into_iter().chain(last.map(|key| self.bound(key, "<", "<="))).collect()
            }
            Selection::Buckets(buckets) => {
                vec![format!("{} IN ({})", self.bucket(), buckets.join(", "))]
            }
            Selection::Keys(keys) => vec![self.any_of(keys)],
        }
    }

    /// Returns an SQL condition that compares the key columns with `key` in lexicographic order.
    /// `last` is the operator for the whole comparison, and `strict` is its form without equality.
    fn bound(&self, key: &Key, strict: &str, last: &str) -> String {
        let parts = self.key_columns().zip(key).map(|((it, _), text)| (it.sql(), it.literal(text)));
        let (columns, values): (Vec<_>, Vec<_>) = parts.unzip();
        if self.engine == Engine::Postgres {
            return format!("({}) {last} ({})", columns.join(", "), values.join(", "));
        }
        // MySQL does not use an index for an inequality of rows.
        columns.iter().zip(values).rev().fold(String::new(), |rest, (column, value)| {
            match rest.is_empty() {
                true => format!("{column} {last} {value}"),
                false => format!("{column} {strict} {value} OR {column} = {value} AND ({rest})"),
            }
        })
    }

    /// Returns an SQL condition that selects the rows with these keys. It also matches keys that
    /// are equal to them under the database's collation.
    fn any_of(&self, keys: &[Key]) -> String {
        let equals = |((column, form), text): (&(Column, Form), &String)| match form {
            // A varchar column may have kept the padding of the other side's char(n).
            Form::Padded(width) if column.kind == Kind::Text => {
                let [low, high] =
                    [0, *width].map(|it| column.literal(&(text.clone() + &" ".repeat(it))));
                format!("{} BETWEEN {low} AND {high}", column.sql())
            }
            _ => format!("{} = {}", column.sql(), column.literal(text)),
        };
        let values = keys.iter().flatten();
        match self.key_columns().collect::<Vec<_>>()[..] {
            [] => format!("{} IN ({})", self.key_fields(), joined(values.cloned(), ", ")),
            [(column, form)] if !matches!(form, Form::Padded(_)) => {
                format!(
                    "{} IN ({})",
                    column.sql(),
                    joined(values.map(|it| column.literal(it)), ", ")
                )
            }
            _ => {
                let key = |key| joined(self.key_columns().zip(key).map(equals), " AND ");
                joined(keys.iter().map(key), " OR ")
            }
        }
    }

    /// Returns a query that checks whether any row has NULL in a key column, because range scans
    /// would miss such a row. Returns `None` if no key column is nullable.
    pub(crate) fn null_key_query(&self) -> Option<String> {
        let nullable = self.key_columns().filter(|(column, _)| column.is_nullable);
        let any = joined(nullable.map(|(column, _)| format!("{} IS NULL", column.sql())), " OR ");
        (!any.is_empty()).then(|| self.select("1", [any]) + " LIMIT 1")
    }

    /// Returns a query for the last key of the next range. The range starts after the key `after`
    /// and contains `rows` rows.
    pub(crate) fn boundary(&self, after: Option<&Key>, rows: u64) -> String {
        // A later enum column only moves the boundary by a few rows, so it keeps the index's order.
        let order = self.key_columns().enumerate().map(|(at, (column, _))| match column.kind {
            Kind::Enum if at == 0 => format!("CONCAT({})", column.sql()),
            _ => column.sql(),
        });
        // Ignore the filter. If few rows met it, one range would span the whole table.
        let select = self
            .select_unfiltered(&self.key_fields(), self.conditions(Selection::Range(after, None)));
        format!("{select} ORDER BY {} LIMIT 1 OFFSET {}", joined(order, ", "), rows - 1)
    }

    /// Returns a query for the row count and the sum of the row hashes in a key range. The query
    /// reads at most `limit` rows.
    pub(crate) fn checksum(&self, range: Selection<'_>, limit: u64, hash: RowHash) -> String {
        let rows = self.select(&(self.hash(|_| true, hash) + " AS h"), self.conditions(range));
        format!("SELECT COUNT(*), SUM(h) FROM ({rows} LIMIT {limit}) r")
    }

    /// Returns a query for each bucket's number, row count and checksum.
    pub(crate) fn bucket_checksums(&self, hash: RowHash) -> String {
        let fields = format!(
            "{} AS highwater_bucket, COUNT(*), SUM({})",
            self.bucket(),
            self.hash(|_| true, hash)
        );
        self.select(&fields, []) + " GROUP BY 1"
    }

    /// Returns a query for the key and the hash of at most `limit` rows.
    pub(crate) fn hashes(&self, selection: Selection<'_>, limit: u64) -> String {
        let fields = format!("{}, {}", self.key_fields(), self.hash(|_| true, RowHash::Portable));
        format!("{} LIMIT {limit}", self.select(&fields, self.conditions(selection)))
    }

    /// Returns a query for the keys of at most `limit` rows.
    pub(crate) fn keys(&self, selection: Selection<'_>, limit: u64) -> String {
        format!("{} LIMIT {limit}", self.select(&self.key_fields(), self.conditions(selection)))
    }

    /// Returns a query for the compared text of every column.
    pub(crate) fn texts(&self, selection: Selection<'_>) -> String {
        // A select list cannot be empty.
        let texts = self.columns.iter().map(|(column, form)| form.text(column));
        self.select(&joined(texts.chain(["1".to_owned()]), ", "), self.conditions(selection))
    }

    /// Returns a query for the rows with these keys, which selects one comparable value for each
    /// column.
    ///
    /// For a table without a key, it also selects the columns that identify the row in the report.
    pub(crate) fn details(&self, keys: &[Key]) -> String {
        let details = self.columns.iter().map(|(column, form)| form.detail(column));
        let labels = self.label_columns().into_iter().filter(|_| self.key.is_empty());
        let labels =
            labels.map(|(it, form)| format!("LEFT({}, {LABEL_CHARACTERS})", form.text(it)));
        let fields = [self.key_fields()].into_iter().chain(details).chain(labels);
        self.select(&joined(fields, ", "), self.conditions(Selection::Keys(keys)))
    }
}

fn joined(parts: impl Iterator<Item = String>, separator: &str) -> String {
    parts.collect::<Vec<_>>().join(separator)
}

/// Orders keys for the report: integers by value, and everything else as text.
pub(crate) fn natural_order(key: &Key) -> Vec<(Option<i128>, String)> {
    key.iter().map(|part| (part.parse().ok(), part.clone())).collect()
}
