//! Decides whether a table is loaded directly, and in which form its rows travel. No I/O.

use std::sync::Arc;

use highwater_cdc::direct::Column;

use super::cells::CellConverter;
use crate::shared::settings::{InsertMode, KeyMode, Settings};
use crate::shared::sql::{Binding, CopyIn, Coupling};
use crate::shared::types::Engine;

/// The form in which a table's rows reach the sink.
pub(super) enum Transfer {
    /// `COPY` data that passes unparsed between PostgreSQL servers.
    CopyData {
        /// The source's names of the columns.
        columns: Vec<String>,
        is_binary: bool,
        copy: Arc<CopyIn>,
    },
    Cells(Arc<CellConverter>),
}

impl Transfer {
    /// Returns the fastest form that stores the same values as the trail, or the reason to decline.
    /// `copy_columns` are those that the source can send as `COPY` data.
    pub(super) fn choose(
        settings: &Arc<Settings>,
        binding: &Arc<Binding>,
        topic: &str,
        copy_columns: &[&Column],
        cell_names: &[String],
    ) -> Result<Self, String> {
        if binding.list.is_some() {
            return Err("the sink lists the values of its partition".to_owned());
        }
        if let Some(transfer) = Self::copy_data(settings, binding, copy_columns) {
            return Ok(transfer);
        }

        // A mask can give two rows one key. The trail merges them, and only an index would notice.
        if !binding.shape.key.is_empty() && !binding.has_unique_key {
            return Err("the target table has no unique index on its key".to_owned());
        }
        let converter = CellConverter::new(settings, binding, topic, cell_names)?;
        Ok(Self::Cells(Arc::new(converter)))
    }

    /// Returns the transfer as `COPY` data, unless a column is not offered or its values would change.
    fn copy_data(settings: &Settings, binding: &Binding, offered: &[&Column]) -> Option<Self> {
        if settings.engine() != Engine::Postgres {
            return None;
        }

        let mut columns = Vec::new();
        let mut listed = Vec::new();
        let mut is_binary = true;
        for at in binding.written() {
            let field = binding.shape.field(at)?;
            let source = offered.iter().find(|column| column.name == field);
            // A description also lists the columns that the source excludes. No row has a value for them.
            if source.is_none() && !binding.shape.key.contains(&at) {
                continue;
            }

            let source = source?;
            let target = binding.column(at)?;
            if target.is_generated || !keeps_values(&source.declared, &target.declared) {
                return None;
            }
            is_binary &= source.is_portable && source.declared == target.declared;
            columns.push(source.name.clone());
            listed.push(at);
        }

        if listed.is_empty() {
            return None;
        }
        let copy = Arc::new(CopyIn::direct(binding, listed, is_binary));
        Some(Self::CopyData { columns, is_binary, copy })
    }
}

/// Returns true if a value of the source's type is stored unchanged in the target's, or is rejected.
fn keeps_values(source: &str, target: &str) -> bool {
    // The source qualifies the name of every type that is not built in.
    let unqualified = |declared: &str| declared.rsplit('.').next().map(str::to_owned);
    let is_user_defined = source.contains('.');
    let is_varchar = source.split('(').next() == Some("character varying");
    source == target
        || is_user_defined && unqualified(source) == unqualified(target)
        || target == "text" && (is_user_defined || is_varchar)
        || matches!((source, target), ("smallint", "integer" | "bigint") | ("integer", "bigint"))
}

/// Returns true if a snapshot through the trail can replace whatever a direct copy has left. A sink
/// that adopts tables also advances their sequences, which only the trail does.
pub(super) fn is_plain_copy(settings: &Settings) -> bool {
    settings.is_exact_copy()
        && settings.insert_mode == InsertMode::Upsert
        && settings.key_mode == KeyMode::RecordKey
        && settings.key_fields.is_empty()
        && !settings.adopts_tables
}

/// Returns true if one session could wait for the uncommitted rows of another: in a foreign key, in a
/// trigger, or in a second unique index. Only `COPY` data is sure to show a single moment of the source.
pub(super) fn needs_one_session(binding: &Binding, transfer: &Transfer) -> bool {
    let has_second_index = binding.table.unique_count > usize::from(binding.has_unique_key);
    binding.table.reordering.coupling != Coupling::None
        || has_second_index && matches!(transfer, Transfer::Cells(_))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_that_copy_would_round_or_reformat_travel_as_cells() {
        for (source, target, expected) in [
            ("numeric(10,2)", "numeric(10,2)", true),
            ("public.mood", "mood", true),
            ("public.mood", "text", true),
            ("character varying(5)", "text", true),
            ("integer", "bigint", true),
            ("numeric(10,3)", "numeric(10,2)", false),
            ("timestamp without time zone", "timestamp(0) without time zone", false),
            ("double precision", "real", false),
            ("boolean", "text", false),
            ("character(3)", "text", false),
            ("public.mood", "integer", false),
        ] {
            assert_eq!(keeps_values(source, target), expected, "{source} to {target}");
        }
    }
}
