//! Builds the SQL condition that selects one source partition's rows in a target table that holds
//! all partitions.

use highwater_connector::Limit;

use super::{MappedPartition, TableMapping};
use crate::shared::record::{Bound, Membership, PartitionLevel, SOURCE_PARTITION};
use crate::shared::sql::{Column, Table, ValueList, literal, typed_literal};
use crate::shared::types::{Engine, SqlType, Unfit, fit};

/// Builds SQL conditions that select one source partition's rows in a target table that holds all
/// partitions of a partitioned table.
pub(crate) struct Scopes<'a> {
    pub(crate) engine: Engine,
    pub(crate) connector: &'a str,
    pub(crate) root: &'a TableMapping,
    pub(crate) table: &'a Table,
    pub(crate) members: Vec<&'a MappedPartition>,
}

impl Scopes<'_> {
    /// Returns the SQL condition that selects a partition's rows in the table aliased `t`, or
    /// `None` if they cannot be distinguished from the rows of other partitions.
    ///
    /// The condition excludes the rows of newer partitions with overlapping bounds. Such rows can
    /// arrive before the source reports that the older partition was dropped.
    pub(crate) fn rows_of(&self, member: &MappedPartition) -> Option<String> {
        let mut condition = self.membership_condition(member)?;
        let is_later = |other: &&&MappedPartition| other.sequence > member.sequence;
        for newer in self.overlapping(member).iter().filter(is_later) {
            condition += &format!(" AND ({}) IS NOT TRUE", self.membership_condition(newer)?);
        }
        Some(condition)
    }

    /// Returns an SQL condition that selects the target rows which older partitions left within the
    /// bounds of the new partition `member`. Returns `None` if no such rows can exist.
    pub(crate) fn superseded_by(&self, member: &MappedPartition) -> Option<String> {
        let overlapping = self.overlapping(member);
        let earlier: Vec<_> =
            overlapping.iter().filter_map(|other| self.membership_condition(other)).collect();
        if earlier.is_empty() {
            return None;
        }

        let membership_condition = self.membership_condition(member)?;
        Some(format!("{membership_condition} AND ({})", earlier.join(" OR ")))
    }

    /// Returns the other partitions whose bounds may overlap those of `member`.
    fn overlapping(&self, member: &MappedPartition) -> Vec<&MappedPartition> {
        let has_bounds =
            |member: &MappedPartition| member.partition.membership == Membership::Bounds;
        if !has_bounds(member) {
            return Vec::new();
        }

        let may_overlap = |other: &&MappedPartition| {
            let is_disjoint = |level: &PartitionLevel| {
                other.partition.levels.iter().any(|own| are_disjoint(level, own))
            };
            other.partition.id != member.partition.id
                && has_bounds(other)
                && !member.partition.levels.iter().any(is_disjoint)
        };
        self.members.iter().copied().filter(may_overlap).collect()
    }

    /// Returns the condition for a partition's rows, regardless of other partitions with overlapping bounds.
    fn membership_condition(&self, member: &MappedPartition) -> Option<String> {
        let partition = &member.partition;
        match partition.membership {
            // Adopted rows do not name their partition.
            Membership::Column if self.root.is_adopted => None,
            Membership::Column => Some(format!(
                "t.{} = {}",
                self.engine.quoted(SOURCE_PARTITION),
                literal(&partition.id)
            )),
            Membership::Listed if self.root.has_own_rows => None,
            Membership::Listed => {
                let list = ValueList::of(self.connector, partition)?;
                let names =
                    self.columns(&list.columns)?.into_iter().map(|column| self.name(column));
                Some(list.contains(self.engine, &names.collect::<Vec<_>>()))
            }
            Membership::Bounds => {
                let levels = partition.levels.iter().map(|level| self.level_condition(level));
                Some(levels.collect::<Option<Vec<_>>>()?.join(" AND "))
            }
        }
    }

    fn columns(&self, ids: &[String]) -> Option<Vec<&Column>> {
        ids.iter().map(|id| self.table.column(self.engine, &self.root.column(id)?.name)).collect()
    }

    /// Returns the condition for the bound of one level of partitioning, or `None` if it has none in SQL.
    fn level_condition(&self, level: &PartitionLevel) -> Option<String> {
        let columns = self.columns(&level.columns)?;
        match &level.bound {
            Bound::Range { from, to } => {
                let present =
                    columns.iter().map(|column| format!("{} IS NOT NULL", self.name(column)));
                let ends = [
                    self.bound_comparison(&columns, from, true)?,
                    self.bound_comparison(&columns, to, false)?,
                ];
                Some(format!("({})", present.chain(ends).collect::<Vec<_>>().join(" AND ")))
            }
            Bound::List(values) => {
                let column = columns.first()?;
                // A value that the column cannot hold is in no row.
                let equal = |value: &Option<String>| match value {
                    None => Some(format!("{} IS NULL", self.name(column))),
                    Some(text) => Some(format!(
                        "{} = {}",
                        self.exact_expression(column),
                        self.value(column, text).ok()?
                    )),
                };
                let terms = values.iter().filter_map(equal).chain(["FALSE".to_owned()]);
                Some(format!("({})", terms.collect::<Vec<_>>().join(" OR ")))
            }
            Bound::Default if !self.root.has_own_rows => {
                // A default partition has the rows that none of its siblings has.
                let mut terms = vec!["FALSE".to_owned()];
                for member in &self.members {
                    let sibling =
                        member.partition.levels.iter().find(|other| other.parent == level.parent);
                    match sibling.filter(|sibling| sibling.bound != Bound::Default) {
                        Some(PartitionLevel { bound: Bound::Opaque, .. }) => {
                            terms.push(self.membership_condition(member)?)
                        }
                        Some(sibling) => terms.push(self.level_condition(sibling)?),
                        None => {}
                    }
                }

                terms.sort();
                terms.dedup();
                Some(format!("(({}) IS NOT TRUE)", terms.join(" OR ")))
            }
            Bound::Default | Bound::Opaque => None,
        }
    }

    /// Returns an SQL condition that compares a row's partition key with a range bound, column by
    /// column: `key >= limits` if `is_lower` is true, and `key < limits` otherwise.
    fn bound_comparison(
        &self,
        columns: &[&Column],
        limits: &[Limit],
        is_lower: bool,
    ) -> Option<String> {
        let constant = |holds: bool| Some(if holds { "TRUE" } else { "FALSE" }.to_owned());
        let ([column, columns @ ..], [limit, limits @ ..]) = (columns, limits) else {
            return constant(is_lower);
        };

        let value = match limit {
            Limit::Min => return constant(is_lower),
            Limit::Max => return constant(!is_lower),
            Limit::Value(text) => match self.value(column, text) {
                Ok(value) => value,
                // MySQL stores no infinite values.
                Err(_) if text.to_lowercase().ends_with("infinity") => {
                    return constant(text.starts_with('-') == is_lower);
                }
                Err(_) => return None,
            },
        };

        let name = self.name(column);
        let operator = if is_lower { '>' } else { '<' };
        let rest = self.bound_comparison(columns, limits, is_lower)?;
        Some(format!("({name} {operator} {value} OR {name} = {value} AND {rest})"))
    }

    fn name(&self, column: &Column) -> String {
        format!("t.{}", self.engine.quoted(&column.name))
    }

    /// Returns an SQL expression for the column that compares exactly, even if its collation treats
    /// different strings as equal.
    fn exact_expression(&self, column: &Column) -> String {
        match (self.engine, column.kind) {
            (Engine::MySql, SqlType::Text(_)) => {
                format!("CAST(CONVERT({} USING utf8mb4) AS BINARY)", self.name(column))
            }
            _ => self.name(column),
        }
    }

    fn value(&self, column: &Column, text: &str) -> Result<String, Unfit> {
        let is_boolean = column.kind.is_numeric() && matches!(text, "t" | "f" | "true" | "false");
        let (mut text, source) = if is_boolean {
            (text.starts_with('t').to_string().into(), SqlType::Boolean)
        } else {
            (text.into(), column.kind)
        };
        fit(&mut text, (source, column.kind), self.engine, false)?;
        Ok(typed_literal(self.engine, column, &text))
    }
}

/// Returns true if two partitions of one table certainly share no row. The result is only used to
/// shorten SQL conditions, so a false negative is harmless.
fn are_disjoint(a: &PartitionLevel, b: &PartitionLevel) -> bool {
    // Dates and times of one column have one format, in which their text sorts like their values.
    let is_at_most = |end: &[Limit], start: &[Limit]| match (end, start) {
        _ if end == start => true,
        ([Limit::Value(end), ..], [Limit::Value(start), ..]) => {
            match (end.parse::<f64>(), start.parse::<f64>()) {
                (Ok(end), Ok(start)) => end < start,
                _ => end.len() == start.len() && !end.ends_with("BC") && end < start,
            }
        }
        _ => false,
    };

    a.parent == b.parent
        && match (&a.bound, &b.bound) {
            (Bound::Range { from, to }, Bound::Range { from: other_from, to: other_to }) => {
                is_at_most(to, other_from) || is_at_most(other_to, from)
            }
            (Bound::List(values), Bound::List(others)) => {
                values.iter().all(|value| !others.contains(value))
            }
            // A default partition shares no row with its siblings.
            (own, other) => (*own == Bound::Default) != (*other == Bound::Default),
        }
}
