//! Chooses the key columns of a table's records.

use crate::{Code, ColumnLayout, OracleError, TableLayout, TableName};

/// The origin of a table's record key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KeySource {
    /// The key columns are configured in `cdc.key.columns`.
    Override,
    /// The primary key.
    PrimaryKey,
    /// The key comes from the unique index with this name. It is the first index in name order
    /// whose columns are all NOT NULL.
    UniqueIndex(String),
    /// The ROWID is the key, because the table has no key and `cdc.key.missing` is `rowid`.
    RowId,
    /// Records have no key, because the table has none and `cdc.key.missing` is `none`.
    None,
}

/// The key of a table's records.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Key {
    /// The origin of the key.
    pub source: KeySource,
    /// The key columns in order. Empty for a ROWID key or no key.
    pub columns: Vec<String>,
}

/// Policy for a table that has no key (`cdc.key.missing`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum MissingKey {
    /// Stop the task.
    #[default]
    Fail,
    /// Key records by ROWID.
    RowId,
    /// Give records no key.
    None,
}

/// The key that an operator chose for a table.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Override {
    table: String,
    columns: Vec<String>,
}

/// The configured rules for choosing record keys.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct KeyRules {
    overrides: Vec<Override>,
    missing: MissingKey,
}

impl KeyRules {
    /// Parses `cdc.key.columns` (`SCHEMA.TABLE:COL1,COL2;...`). The PDB prefix is optional, and
    /// names are case-insensitive.
    ///
    /// # Errors
    /// Returns a message if an entry is malformed or a table appears twice.
    pub fn parse(overrides: &str, missing: MissingKey) -> Result<Self, String> {
        let items = overrides.split(';').map(str::trim).filter(|item| !item.is_empty());
        let overrides: Vec<Override> = items.map(parse_override).collect::<Result<_, _>>()?;
        for (at, item) in overrides.iter().enumerate() {
            if overrides.iter().take(at).any(|other| same(&other.table, &item.table)) {
                return Err(format!("specifies the key of {} twice", item.table));
            }
        }
        Ok(Self { overrides, missing })
    }

    /// Chooses a table's key. `is_excluded` identifies the columns that are not captured.
    ///
    /// # Errors
    /// Fails with CDC-3001 if a required key is missing, or if a key column does not exist, is
    /// excluded or has an unsuitable type.
    pub fn choose(
        &self,
        layout: &TableLayout,
        is_excluded: impl Fn(&str) -> bool,
    ) -> Result<Key, OracleError> {
        let key = self.key_of(layout)?;
        for name in &key.columns {
            let column = layout.columns.iter().find(|column| column.name == *name);
            let fault = match column {
                None => "is not a column of the table, or is hidden or virtual",
                Some(_) if is_excluded(name) => {
                    "is excluded by cdc.columns.exclude or a column.* key"
                }
                Some(column) if !column.column_type().can_be_key() => {
                    "has a type that cannot be used in a key"
                }
                Some(_) => continue,
            };
            return Err(refused(&layout.name, name, fault));
        }
        Ok(key)
    }

    /// Returns true if a table has no key, and these rules require one.
    pub(crate) fn lacks_key(&self, layout: &TableLayout) -> bool {
        self.key_of(layout).is_err()
    }

    /// Returns true if a previously chosen key is still consistent with these rules.
    pub fn allow(&self, table: &TableName, key: &Key) -> bool {
        let override_fits = match (self.override_of(table), &key.source) {
            (Some(chosen), KeySource::Override) => {
                chosen.columns.len() == key.columns.len()
                    && chosen.columns.iter().zip(&key.columns).all(|(a, b)| same(a, b))
            }
            (None, KeySource::Override) | (Some(_), _) => false,
            (None, _) => true,
        };
        override_fits
            && match key.source {
                KeySource::RowId => self.missing == MissingKey::RowId,
                KeySource::None => self.missing == MissingKey::None,
                _ => true,
            }
    }

    fn override_of(&self, table: &TableName) -> Option<&Override> {
        let whole = table.to_string();
        let short = table.without_pdb();
        self.overrides.iter().find(|item| same(&item.table, &whole) || same(&item.table, &short))
    }

    fn key_of(&self, layout: &TableLayout) -> Result<Key, OracleError> {
        if let Some(chosen) = self.override_of(&layout.name) {
            let columns = chosen.columns.iter().map(|name| in_layout(layout, name)).collect();
            return Ok(Key { source: KeySource::Override, columns });
        }
        if !layout.primary_key.is_empty() {
            let columns = layout.primary_key.clone();
            return Ok(Key { source: KeySource::PrimaryKey, columns });
        }

        let usable = layout.unique_indexes.iter().filter(|index| !index.columns.is_empty());
        if let Some(index) = usable.min_by_key(|index| &index.name) {
            let source = KeySource::UniqueIndex(index.name.clone());
            return Ok(Key { source, columns: index.columns.clone() });
        }

        let source = match self.missing {
            MissingKey::Fail => return Err(missing(&layout.name)),
            MissingKey::RowId => KeySource::RowId,
            MissingKey::None => KeySource::None,
        };
        Ok(Key { source, columns: Vec::new() })
    }
}

fn parse_override(item: &str) -> Result<Override, String> {
    let wrong = || format!("has {item:?}, which is not of the form SCHEMA.TABLE:COL1,COL2");
    let (table, columns) = item.rsplit_once(':').ok_or_else(wrong)?;
    let columns: Vec<String> = columns.split(',').map(|name| name.trim().to_owned()).collect();
    let table = table.trim();
    if !table.contains('.') || columns.iter().any(String::is_empty) {
        return Err(wrong());
    }
    Ok(Override { table: table.to_owned(), columns })
}

fn same(left: &str, right: &str) -> bool {
    left.to_uppercase() == right.to_uppercase()
}

/// Returns a column's name in the dictionary's spelling, or `name` itself if there is no such
/// column.
fn in_layout(layout: &TableLayout, name: &str) -> String {
    let exact = layout.columns.iter().find(|column| column.name == name);
    let any_case = || layout.columns.iter().find(|column| same(&column.name, name));
    exact.or_else(any_case).map_or(name, |column: &ColumnLayout| &column.name).to_owned()
}

fn refused(table: &TableName, column: &str, fault: &str) -> OracleError {
    OracleError::new(
        Code::Decode,
        format!("the key column {column} of {table} {fault}"),
        format!(
            "specify other columns for {table} in cdc.key.columns, or exclude the table with cdc.tables.exclude"
        ),
    )
}

fn missing(table: &TableName) -> OracleError {
    OracleError::new(
        Code::Decode,
        format!(
            "{table} has neither a primary key nor a unique index of NOT NULL columns, so its \
             records would have no key"
        ),
        format!(
            "specify the key in cdc.key.columns ({table}:COLUMN), set cdc.key.missing to rowid or none, or \
             exclude the table with cdc.tables.exclude"
        ),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::sample;

    fn rules(overrides: &str, missing: MissingKey) -> KeyRules {
        KeyRules::parse(overrides, missing).unwrap()
    }

    fn chosen(rules: &KeyRules, layout: &TableLayout) -> (KeySource, Vec<String>) {
        let key = rules.choose(layout, |_| false).unwrap();
        (key.source, key.columns)
    }

    fn keyless() -> TableLayout {
        TableLayout { primary_key: Vec::new(), ..sample::layout(&["ID", "A", "B"]) }
    }

    fn indexed() -> TableLayout {
        let mut layout = keyless();
        layout.unique_indexes = vec![sample::index("Z", &["A"]), sample::index("C", &["B", "A"])];
        layout
    }

    #[test]
    fn key_prefers_override_then_primary_key_then_unique_index() {
        let mut layout = indexed();
        let plain = rules("", MissingKey::Fail);
        let of_index = (KeySource::UniqueIndex("C".to_owned()), vec!["B".into(), "A".into()]);
        assert_eq!(chosen(&plain, &layout), of_index);
        layout.primary_key = vec!["ID".to_owned()];
        assert_eq!(chosen(&plain, &layout), (KeySource::PrimaryKey, vec!["ID".into()]));
        let overridden = rules("x.y:a; hr.t : b , a", MissingKey::Fail);
        let of_operator = (KeySource::Override, vec!["B".into(), "A".into()]);
        assert_eq!(chosen(&overridden, &layout), of_operator);
        layout.name.pdb = Some("P".to_owned());
        assert_eq!(chosen(&overridden, &layout), of_operator);
        assert_eq!(chosen(&rules("p.hr.t:b,a", MissingKey::Fail), &layout), of_operator);
        assert_ne!(chosen(&rules("q.hr.t:b,a", MissingKey::Fail), &layout), of_operator);
    }

    #[test]
    fn a_missing_key_is_an_error_a_rowid_or_none() {
        let error = rules("", MissingKey::Fail).choose(&keyless(), |_| false).unwrap_err();
        assert_eq!(error.code, Code::Decode);
        assert!(error.what.contains("HR.T"), "{error}");
        let rowid = chosen(&rules("", MissingKey::RowId), &keyless());
        assert_eq!(rowid, (KeySource::RowId, Vec::new()));
        let none = chosen(&rules("", MissingKey::None), &keyless());
        assert_eq!(none, (KeySource::None, Vec::new()));
    }

    #[test]
    fn key_column_must_exist_be_captured_and_have_a_plain_type() {
        let error = rules("hr.t:GONE", MissingKey::RowId).choose(&keyless(), |_| false);
        assert!(error.unwrap_err().what.contains("GONE"));
        let plain = rules("", MissingKey::Fail);
        let error = plain.choose(&sample::layout(&["ID", "A"]), |name| name == "ID").unwrap_err();
        assert_eq!(error.code, Code::Decode);
        assert!(error.what.contains("ID") && error.what.contains("cdc.columns.exclude"), "{error}");
        plain.choose(&sample::layout(&["ID", "A"]), |name| name == "A").unwrap();
        let mut layout = sample::layout(&["ID", "A"]);
        layout.columns[0].type_name = "CLOB".to_owned();
        assert_eq!(plain.choose(&layout, |_| false).unwrap_err().code, Code::Decode);
    }

    #[test]
    fn a_column_of_the_exact_name_comes_before_one_of_another_case() {
        let layout = sample::layout(&["A", "a"]);
        let key = |name| chosen(&rules(&format!("HR.T:{name}"), MissingKey::Fail), &layout).1;
        assert_eq!((key("a"), key("A")), (vec!["a".to_owned()], vec!["A".to_owned()]));
    }

    #[test]
    fn malformed_override_is_rejected() {
        for text in ["HR.T", "T:A", "HR.T:", "HR.T:A,,B", ":A", "HR.T:A;hr.t:B"] {
            assert!(KeyRules::parse(text, MissingKey::Fail).is_err(), "{text:?}");
        }
        assert_eq!(KeyRules::parse(" ; ", MissingKey::Fail).unwrap(), KeyRules::default());
    }

    #[test]
    fn stored_key_must_match_the_current_rules() {
        let table = sample::layout(&["ID"]).name;
        let key = |source, columns: &[&str]| Key {
            source,
            columns: columns.iter().map(|name| (*name).to_owned()).collect(),
        };
        let of_table = key(KeySource::PrimaryKey, &["ID"]);
        let of_operator = key(KeySource::Override, &["A", "B"]);
        let plain = rules("", MissingKey::RowId);
        assert!(plain.allow(&table, &of_table) && !plain.allow(&table, &of_operator));
        assert!(plain.allow(&table, &key(KeySource::RowId, &[])));
        assert!(!plain.allow(&table, &key(KeySource::None, &[])));
        let overridden = rules("hr.t:a,b", MissingKey::Fail);
        assert!(overridden.allow(&table, &of_operator) && !overridden.allow(&table, &of_table));
        assert!(!rules("hr.t:b,a", MissingKey::Fail).allow(&table, &of_operator));
        assert!(!rules("hr.t:a", MissingKey::Fail).allow(&table, &of_operator));
    }
}
