//! Applies logged DDL statements to a table definition, so that each column keeps its id across
//! renames and moves (rule R9).

use std::collections::HashSet;

use highwater_cdc::schema::new_id;

use super::{Column, Definition, Kind};
use crate::binlog::statement::{Alteration, ColumnEdit, ColumnSpec, Placement};

/// Returns true if the server treats `left` and `right` as the same column name.
pub(super) fn is_same_name(left: &str, right: &str) -> bool {
    left == right || left.to_lowercase() == right.to_lowercase()
}

impl Column {
    /// Builds a column from its declaration in a DDL statement. `table_charset` is the table's
    /// default character set.
    ///
    /// The column's type is marked as uncertain if the declaration does not fully determine it.
    fn declared(name: &str, spec: &ColumnSpec, table_charset: &str) -> Self {
        // Spell the type as the dictionary would.
        let (type_name, default_arguments) = match spec.type_name.as_str() {
            "bool" | "boolean" => ("tinyint", "1"),
            "integer" => ("int", ""),
            "serial" => ("bigint", ""),
            "decimal" | "dec" | "numeric" | "fixed" => ("decimal", "10"),
            "real" => ("double", ""),
            "character" | "nchar" | "nvarchar" | "national" | "long" => ("longtext", ""),
            name @ ("bit" | "binary" | "char") => (name, "1"),
            name => (name, ""),
        };
        let quoted =
            |label: &String| format!("'{}'", label.replace('\\', r"\\").replace('\'', "''"));
        let mut arguments = match type_name {
            "enum" | "set" => spec.arguments.iter().map(quoted).collect::<Vec<_>>().join(","),
            "longtext" => String::new(),
            _ if spec.arguments.is_empty() => default_arguments.to_owned(),
            _ => spec.arguments.join(","),
        };
        if type_name == "decimal" && !arguments.contains(',') {
            arguments.push_str(",0");
        }

        let mut sql_type = type_name.to_owned();
        sql_type.extend((!arguments.is_empty()).then(|| format!("({arguments})")));
        sql_type.extend((spec.is_unsigned || spec.type_name == "serial").then_some(" unsigned"));
        let kind = Kind::parse(&sql_type, arguments.parse().ok());
        let is_certain = match kind {
            Kind::Int { .. } | Kind::Decimal { .. } | Kind::Bit(_) | Kind::Year => true,
            Kind::Date | Kind::Time(_) | Kind::DateTime(_) => true,
            // FLOAT(p) can mean DOUBLE, and REAL can mean FLOAT.
            Kind::Float | Kind::Double => spec.arguments.len() != 1 && spec.type_name != "real",
            // A session variable decides whether a plain TIMESTAMP may be NULL.
            Kind::Timestamp(_) => spec.is_nullable.is_some(),
            Kind::Binary(_) => type_name.ends_with("binary") || type_name.ends_with("blob"),
            _ => false,
        };
        let charset = match spec.type_name.as_str() {
            _ if !matches!(kind, Kind::Text(_) | Kind::Enum(_) | Kind::Set(_)) => "",
            "nchar" | "nvarchar" | "national" => "utf8mb3",
            _ => spec.charset.as_deref().unwrap_or(table_charset),
        };
        // For an uncertain type, decide whether the declaration still suffices to decode values.
        let is_declared = match &kind {
            _ if is_certain || charset == "binary" => false,
            // `LONG` can begin a binary type.
            Kind::Text(_) => spec.type_name != "long",
            Kind::Enum(labels) | Kind::Set(labels) => {
                let is_stored = |label: &String| label.is_ascii() || charset == "utf8mb4";
                !spec.has_inexact_labels && labels.iter().all(is_stored)
            }
            // The type's name is unknown.
            Kind::Binary(_) => false,
            _ => true,
        };
        Self {
            sql_type,
            charset: charset.trim_start_matches("binary").to_owned(),
            is_declared,
            is_nullable: spec.is_nullable.unwrap_or(!spec.is_auto_increment),
            is_auto_increment: spec.is_auto_increment,
            inputs: spec.inputs.clone(),
            is_uncertain: !is_certain,
            ..Self::new(name, kind)
        }
    }
}

impl Definition {
    /// Applies a DDL statement to this table definition and returns the result. Returns `None` if
    /// the statement is inconsistent with the existing columns.
    ///
    /// `origin` is the seed for the ids of new columns.
    pub(crate) fn altered(&self, alteration: &Alteration, origin: &str) -> Option<Self> {
        let mut new = Self { columns: Vec::new(), ..self.clone() };
        new.charset = alteration.charset.as_ref().unwrap_or(&self.charset).clone();
        new.foreign_keys = self.keys_after(alteration);
        // As in the server, every clause refers to the names from before the statement.
        for column in self.visible() {
            match alteration.edits.iter().find(|edit| applies_to(edit, column)) {
                // An operator confirms that the column has no hidden values, so it counts as a new one.
                Some(ColumnEdit::Change { from, to, spec: None, .. })
                    if from == to && self.is_suspect(column) =>
                {
                    new.suspects.retain(|id, _| Some(id) != column.id.as_ref());
                    new.dropped_columns.extend(column.id.clone());
                    new.columns.push(Column { id: Some(new_id(&[origin, to])), ..column.clone() });
                }
                Some(ColumnEdit::Change { to, spec, .. }) => {
                    new.columns.push(column.changed(to, spec.as_ref(), &new.charset));
                }
                Some(_) => new.dropped_columns.extend(column.id.clone()),
                None => new.columns.push(column.clone()),
            }
        }

        for edit in &alteration.edits {
            new.add_or_move(edit, self, origin)?;
        }

        let names: HashSet<String> =
            new.visible().map(|column| column.name.to_lowercase()).collect();
        // A duplicate name shows that the statement does not fit this definition.
        (names.len() == new.columns.len()).then_some(())?;
        new.vacant_names.extend(self.visible().map(|column| column.name.to_lowercase()));
        new.vacant_names.retain(|name| !names.contains(name));

        new.key = match &alteration.primary_key {
            Some(key) => {
                let spelled = |name: &String| Some(new.columns[new.position(name)?].name.clone());
                key.iter().map(spelled).collect::<Option<_>>()?
            }
            None => self.key.iter().filter_map(|name| self.name_in(&new, name)).collect(),
        };
        new.row_end =
            self.row_end.as_ref().map(|end| self.name_in(&new, end).unwrap_or(end.clone()));
        new.columns.extend(self.columns.iter().filter(|column| column.is_hidden).cloned());
        new.apply_versioning(alteration);
        for column in &mut new.columns {
            column.is_nullable &= !new.key.contains(&column.name);
            if is_unsettled_by(alteration, column) {
                column.doubt();
            }
        }
        Some(new.link_inputs())
    }

    /// Adds or removes system versioning, and the hidden columns that it may need.
    fn apply_versioning(&mut self, alteration: &Alteration) {
        let declared = alteration.edits.iter().find_map(|edit| match edit {
            ColumnEdit::Add { name, spec, .. } if spec.is_row_end => Some(name),
            _ => None,
        });
        if declared.is_some() || alteration.versioning == Some(false) {
            self.remove_period();
            self.row_end = declared.cloned();
            self.key.retain(|name| Some(name) != declared);
        } else if alteration.versioning.is_some() && self.row_end.is_none() {
            self.add_implicit_period();
        }
    }

    /// Returns the definition of a new table created from this one with `CREATE TABLE … LIKE`.
    /// `origin` is the seed for the new table and column ids.
    pub(crate) fn copied(&self, origin: &str) -> Self {
        let name_of = |id: &String| {
            self.visible()
                .find(|column| column.id.as_ref() == Some(id))
                .map(|column| column.name.clone())
        };
        let mut copy = Self { has_listed_keys: false, ..self.clone() };
        for column in &mut copy.columns {
            column.inputs = column.inputs.iter().filter_map(name_of).collect();
        }
        copy.adopt(&Self::default(), origin)
    }

    /// Adds or moves a column as `edit` requires. This runs after drops and renames have been
    /// applied, because `FIRST` and `AFTER` refer to the new column names.
    fn add_or_move(&mut self, edit: &ColumnEdit, old: &Self, origin: &str) -> Option<()> {
        let (column, spec) = match edit {
            ColumnEdit::Add { name, is_conditional: true, .. }
                if old.position(name).or(self.position(name)).is_some() =>
            {
                return Some(());
            }
            ColumnEdit::Add { name, spec, .. } => {
                let column = Column::declared(name, spec, &self.charset);
                (Column { id: Some(new_id(&[origin, name])), ..column }, spec)
            }
            ColumnEdit::Drop { name, is_conditional }
            | ColumnEdit::Change { from: name, is_conditional, .. }
                if old.position(name).is_none() =>
            {
                return is_conditional.then_some(());
            }
            ColumnEdit::Change { to, spec: Some(spec), .. } if spec.placement.is_some() => {
                (self.columns.remove(self.position(to)?), spec)
            }
            ColumnEdit::Drop { .. } | ColumnEdit::Change { .. } => return Some(()),
        };
        let index = match &spec.placement {
            None => self.columns.len(),
            Some(Placement::First) => 0,
            Some(Placement::After(other)) => self.position(other)? + 1,
        };
        self.columns.insert(index, column);
        Some(())
    }

    /// Completes this older table definition with details from `current`, the definition now in the
    /// data dictionary.
    ///
    /// `later` lists the alterations logged between the two. Returns `None` if applying them does
    /// not give the column names of `current`.
    pub(crate) fn refined(&self, later: &[Alteration], current: &Self) -> Option<Self> {
        // Replay the alterations, to match ids with `current` and to find the columns whose type may have changed.
        let mut replayed = self.clone();
        let mut retyped = HashSet::new();
        for (number, alteration) in later.iter().enumerate() {
            let is_retyped = |column: &&Column| {
                let respecifies = |edit: &ColumnEdit| {
                    applies_to(edit, column)
                        && matches!(edit, ColumnEdit::Change { spec: Some(_), .. })
                };
                // The columns of a primary key become NOT NULL.
                let joins_key = |name: &String| is_same_name(name, &column.name);
                alteration.edits.iter().any(respecifies)
                    || is_unsettled_by(alteration, column)
                    || column.is_nullable && alteration.primary_key.iter().flatten().any(joins_key)
            };
            retyped.extend(replayed.visible().filter(is_retyped).map(|column| column.id.clone()));
            replayed = replayed.altered(alteration, &number.to_string())?;
        }

        // Every other column takes its details from the dictionary, under its earlier name.
        let current =
            replayed.has_names_of(current).then(|| current.clone().adopt(&replayed, ""))?;
        let refine = |own: &Column| match current.by_id(own).filter(|_| !retyped.contains(&own.id))
        {
            Some(now) if is_same_name(&now.name, &own.name) => now.clone(),
            Some(now) => Column { name: own.name.clone(), ..now.clone() },
            None => own.clone(),
        };
        let mut refined = Self { columns: self.visible().map(refine).collect(), ..self.clone() };

        // The key and the hidden columns come from the dictionary too, unless they may have changed.
        let keeps_indexes = later
            .iter()
            .all(|next| next.primary_key.is_none() && !next.changes_unique_keys && !next.is_opaque)
            && later.iter().all(|next| next.versioning.is_none())
            && self.key.iter().all(|name| self.name_in(&current, name).is_some());
        let index_source = if keeps_indexes { &current } else { self };
        let earlier_name = |name: &String| index_source.name_in(&refined, name);
        let row_end =
            index_source.row_end.as_ref().map(|end| earlier_name(end).unwrap_or(end.clone()));
        refined.key =
            index_source.key.iter().map(earlier_name).collect::<Option<_>>().unwrap_or_default();
        (refined.row_end, refined.has_prefix_key) = (row_end, index_source.has_prefix_key);
        refined
            .columns
            .extend(index_source.columns.iter().filter(|column| column.is_hidden).cloned());
        if later.iter().all(|next| next.charset.is_none()) {
            refined.charset.clone_from(&current.charset);
        }
        if !later.iter().any(|next| next.changes_foreign_keys) {
            refined.foreign_keys = current.keys_in(&refined);
        }
        Some(refined)
    }

    /// Reconstructs the table definition from before the `later` alterations by undoing them.
    /// Returns `None` if they dropped or moved a column.
    pub(crate) fn before(&self, later: &[Alteration]) -> Option<Self> {
        let mut definition = self.clone();
        for alteration in later.iter().rev() {
            let after = definition.clone();
            let mut added = HashSet::new();
            for edit in &alteration.edits {
                match edit {
                    ColumnEdit::Add { name, is_conditional: false, .. } => {
                        added.insert(after.position(name)?);
                    }
                    ColumnEdit::Change { from, to, spec, is_conditional: false }
                        if spec.as_ref().is_none_or(|spec| spec.placement.is_none()) =>
                    {
                        for column in &mut definition.columns {
                            if column.inputs.iter().any(|input| is_same_name(input, to)) {
                                column.inputs.push(from.clone());
                            }
                        }
                        let column = &mut definition.columns[after.position(to)?];
                        column.name.clone_from(from);
                        column.is_uncertain |= spec.is_some();
                    }
                    _ => return None,
                }
            }

            // A key with an added column did not exist before.
            let key = after.key_indexes();
            let is_new_key = key.iter().any(|index| added.contains(index));
            let key = key.into_iter().filter(|_| !is_new_key);
            definition.key = key.map(|index| definition.columns[index].name.clone()).collect();
            let columns = std::mem::take(&mut definition.columns).into_iter().enumerate();
            for (_, mut column) in columns.filter(|(index, _)| !added.contains(index)) {
                column.is_uncertain |=
                    alteration.primary_key.is_some() || is_unsettled_by(alteration, &column);
                definition.columns.push(column);
            }

            match alteration.versioning {
                Some(true) => definition.remove_period(),
                Some(false) => definition.add_implicit_period(),
                None => {}
            }

            if alteration.charset.is_some() {
                definition.charset.clear();
            }
            definition.undo_keys(alteration);
        }
        Some(definition)
    }

    /// Assigns table and column ids to this definition, reusing the ids of the earlier definition
    /// `prior` where possible.
    ///
    /// A column keeps its id if its name is unchanged, and so is its order among the columns common
    /// to both definitions. Order matters because a column that seems to have moved may have
    /// swapped names with another. Other columns get new ids, generated from the seed `origin`.
    pub(crate) fn adopt(mut self, prior: &Self, origin: &str) -> Self {
        let common: Vec<&Column> =
            prior.visible().filter(|column| self.position(&column.name).is_some()).collect();
        let mut common = common.into_iter();
        for column in self.columns.iter_mut().filter(|column| !column.is_hidden) {
            // The nth common column here is paired with the nth in `prior`, and must have its name.
            let counterpart = prior.position(&column.name).and_then(|_| common.next());
            let counterpart = counterpart.filter(|old| is_same_name(&old.name, &column.name));
            let id = counterpart.and_then(|old| old.id.clone());
            column.id = id.or_else(|| Some(new_id(&[origin, &column.name])));
        }

        let id = prior.id.clone().or_else(|| Some(new_id(&[origin])));
        let Self { columns, key, has_prefix_key, row_end, is_untraced, .. } = self;
        let mut adopted =
            Self { id, columns, key, has_prefix_key, row_end, is_untraced, ..prior.clone() };
        if self.has_listed_keys {
            adopted.foreign_keys = self.foreign_keys;
        }
        if !self.charset.is_empty() {
            adopted.charset = self.charset;
        }
        adopted.with_suspects_by_name(prior, origin).link_inputs()
    }

    /// Resolves the `inputs` of each generated column from column names to column ids. Words that
    /// name no column are removed.
    fn link_inputs(mut self) -> Self {
        for index in 0..self.columns.len() {
            let inputs = std::mem::take(&mut self.columns[index].inputs);
            let is_input = |column: &&Column| {
                inputs.iter().any(|input| {
                    Some(input) == column.id.as_ref() || is_same_name(input, &column.name)
                })
            };
            let sources = self.visible().take_while(|_| !inputs.is_empty()).filter(is_input);
            self.columns[index].inputs = sources.filter_map(|column| column.id.clone()).collect();
        }
        self
    }

    /// Returns true if both definitions have the same column names in the same order.
    pub(crate) fn has_names_of(&self, other: &Self) -> bool {
        self.visible().count() == other.visible().count()
            && self.visible().zip(other.visible()).all(|(a, b)| is_same_name(&a.name, &b.name))
    }

    /// Returns true if `alteration` may change the sort order of this table's rows, by redefining a
    /// text column of its key.
    pub(crate) fn is_reordered_by(&self, alteration: &Alteration) -> bool {
        let key = self.key_indexes().into_iter().map(|index| &self.columns[index]);
        key.filter(|column| column.has_text()).any(|column| {
            let respecifies = |edit: &ColumnEdit| {
                applies_to(edit, column) && matches!(edit, ColumnEdit::Change { spec: Some(_), .. })
            };
            alteration.converts_text || alteration.edits.iter().any(respecifies)
        })
    }

    /// Returns the column that has the id of `column`.
    pub(crate) fn by_id(&self, column: &Column) -> Option<&Column> {
        self.visible().find(|own| own.id.is_some() && own.id == column.id)
    }

    /// Finds the column `name` in this definition, and returns the name of the column with the same
    /// id in `other`.
    pub(super) fn name_in(&self, other: &Self, name: &str) -> Option<String> {
        Some(other.by_id(&self.columns[self.position(name)?])?.name.clone())
    }

    pub(crate) fn position(&self, name: &str) -> Option<usize> {
        self.columns.iter().position(|column| !column.is_hidden && is_same_name(&column.name, name))
    }
}

impl Column {
    fn changed(&self, name: &str, spec: Option<&ColumnSpec>, table_charset: &str) -> Self {
        let Some(spec) = spec else { return Self { name: name.to_owned(), ..self.clone() } };
        let mut column = Self { id: self.id.clone(), ..Self::declared(name, spec, table_charset) };
        // MariaDB shows a display width that the statement need not have.
        if matches!(column.kind, Kind::Int { .. }) && column.kind == self.kind {
            column.sql_type.clone_from(&self.sql_type);
        }
        column
    }
}

/// Returns true if a clause drops or changes this column.
pub(super) fn applies_to(edit: &ColumnEdit, column: &Column) -> bool {
    match edit {
        ColumnEdit::Drop { name, .. } | ColumnEdit::Change { from: name, .. } => {
            is_same_name(name, &column.name)
        }
        ColumnEdit::Add { .. } => false,
    }
}

/// Returns true if a table-wide clause of `alteration`, such as `CONVERT TO CHARACTER SET`, may
/// change the type of `column`.
fn is_unsettled_by(alteration: &Alteration, column: &Column) -> bool {
    alteration.is_opaque || alteration.converts_text && column.has_text()
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::binlog::statement::{Effect, Query};

    pub(in crate::schema) fn alteration(sql: &str) -> Alteration {
        match Query::default().effects(sql, false).remove(0) {
            (_, Effect::Alter(alteration) | Effect::Create { columns: Some(alteration), .. }) => {
                alteration
            }
            other => panic!("{other:?}"),
        }
    }

    /// Builds a table definition for tests from a `CREATE TABLE` column list. Each column's id is
    /// set to its name.
    pub(in crate::schema) fn table(columns: &str) -> Definition {
        let created = alteration(&format!("CREATE TABLE t ({columns})"));
        let mut table = Definition::default().altered(&created, "").unwrap();
        for column in &mut table.columns {
            (column.id, column.is_uncertain) = (Some(column.name.clone()), false);
        }
        table
    }

    /// Lists the columns as `name=id`, with `new` for a new id and `?` for an uncertain type.
    fn shown(table: &Definition) -> String {
        let show = |column: &Column| {
            let id = column.id.as_deref().filter(|id| id.len() < 16).unwrap_or("new");
            format!("{}={id}{}", column.name, if column.is_uncertain { "?" } else { "" })
        };
        table.columns.iter().map(show).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn ids_follow_the_clauses_of_a_statement() {
        let old = table("k INT, a INT, b INT, CONSTRAINT p PRIMARY KEY (K)");
        for (clauses, expected) in [
            ("RENAME COLUMN a TO b, RENAME COLUMN B TO a", "k=k b=a a=b"),
            ("CHANGE a b INT AFTER a, CHANGE b a TEXT FIRST", "a=b? k=k b=a"),
            ("DROP a, ADD a INT FIRST", "a=new k=k b=b"),
            (
                "ADD c INT AFTER x, CHANGE COLUMN a x INT, ADD (d DATE, KEY (d))",
                "k=k x=a c=new b=b d=new",
            ),
            ("DROP b, RENAME COLUMN a TO b", "k=k b=a"),
            ("MODIFY k INT COMMENT 'first' CHECK (k > 0, 1) AFTER b", "a=a b=b k=k"),
            (
                "ADD IF NOT EXISTS a TEXT, DROP IF EXISTS z, MODIFY IF EXISTS y INT FIRST",
                "k=k a=a b=b",
            ),
            ("ADD t TIMESTAMP, ADD u TIMESTAMP NULL", "k=k a=a b=b t=new? u=new"),
            ("ADD SYSTEM VERSIONING", "k=k a=a b=b row_start=new row_end=new"),
            ("ADD PERIOD FOR p (a, b)", "k=k? a=a? b=b?"),
            ("DROP z", ""),
            ("ADD a INT", ""),
        ] {
            let new = old.altered(&alteration(&format!("ALTER TABLE t {clauses}")), "here");
            assert_eq!(new.as_ref().map(shown).unwrap_or_default(), expected, "{clauses}");
            assert!(new.is_none_or(|new| new.key == ["k"]), "{clauses}");
        }
    }

    #[test]
    fn the_dictionary_gives_the_types_that_no_later_statement_changed() {
        let added = alteration("ALTER TABLE t ADD x TEXT, ADD y TEXT");
        let predicted = table("k INT KEY, a INT").altered(&added, "here").unwrap();
        let later = ["DROP a, CHANGE k id BIGINT", "RENAME COLUMN x TO a, MODIFY y CHAR(1)"]
            .map(|clauses| alteration(&format!("ALTER TABLE t {clauses}")));
        let refined =
            predicted.refined(&later, &table("id BIGINT KEY, a TEXT, y CHAR(1)")).unwrap();
        assert_eq!(shown(&refined), "k=k a=a x=new y=new?");
        assert_eq!((refined.columns[0].sql_type.as_str(), refined.key[0].as_str()), ("int", "k"));
        assert_eq!(predicted.refined(&later, &table("id BIGINT, y CHAR(1), a TEXT")), None);
    }

    #[test]
    fn only_statements_that_lose_no_name_or_place_can_be_undone() {
        let before = |clauses: &str| {
            let later = [alteration(&format!("ALTER TABLE t {clauses}"))];
            table("k INT KEY, a INT, b INT").before(&later).as_ref().map(shown)
        };
        assert_eq!(before("ADD b INT, CHANGE b a INT").unwrap(), "k=k b=a?");
        assert_eq!(before("RENAME COLUMN a TO b, RENAME COLUMN b TO a").unwrap(), "k=k b=a a=b");
        assert_eq!([before("DROP c"), before("MODIFY a INT AFTER k")], [None, None]);
    }

    #[test]
    fn a_column_that_changed_places_without_a_statement_gets_a_new_id() {
        let adopted =
            table("k INT, n INT, b INT, a INT").adopt(&table("k INT, a INT, b INT"), "here");
        assert_eq!(shown(&adopted), "k=k n=new b=new a=new");
    }

    #[test]
    fn a_column_that_may_be_a_vanished_restricted_one_gets_a_new_id() {
        let mut prior = table("k INT KEY, a TEXT, b INT, s INT, c INT");
        let adopted = |columns: &str, prior: &Definition| {
            shown(&table(&format!("k INT KEY, a TEXT, {columns}")).adopt(prior, ""))
        };
        assert_eq!(adopted("b INT, c INT", &prior), "k=k a=a b=b c=c");
        prior.restricted.push("s".to_owned());
        assert_eq!(adopted("b INT, c INT", &prior), "k=k a=a b=new c=new");
        assert_eq!(adopted("b INT, x INT, c INT", &prior), "k=k a=a b=new x=new c=new");
    }
}
