//! Applies a sink's selection and shaping to the rows of a direct copy. No I/O.

use std::sync::Arc;

use bytes::Bytes;
use highwater_cdc::retain_cells;

use super::selector::TableDecision;

/// The part of a directly copied table that a sink receives. The default is nothing, so that an entry
/// without a decision cannot reveal a value.
#[derive(Clone, Debug, Default)]
pub(crate) struct DirectSelection(Extent);

#[derive(Clone, Debug, Default)]
enum Extent {
    #[default]
    Undecided,
    LeftOut,
    Whole,
    /// Some columns are hidden, or the table has shaping rules.
    Narrowed(Arc<TableDecision>),
}

impl DirectSelection {
    pub(crate) const fn whole() -> Self {
        Self(Extent::Whole)
    }

    pub(crate) const fn left_out() -> Self {
        Self(Extent::LeftOut)
    }

    pub(super) fn of(is_written: bool, decision: Option<&Arc<TableDecision>>) -> Self {
        Self(match decision {
            _ if !is_written => Extent::LeftOut,
            None => Extent::Undecided,
            Some(decision) if decision.shape.is_none() && decision.hidden.is_empty() => {
                Extent::Whole
            }
            Some(decision) if decision.is_unbound() => Extent::Undecided,
            Some(decision) => Extent::Narrowed(Arc::clone(decision)),
        })
    }

    pub(crate) const fn is_decided(&self) -> bool {
        !matches!(self.0, Extent::Undecided)
    }

    pub(crate) const fn is_left_out(&self) -> bool {
        matches!(self.0, Extent::LeftOut)
    }

    /// Returns true if the source's column reaches the sink under its own name and with all its values.
    pub(crate) fn keeps(&self, column: &str) -> bool {
        match &self.0 {
            Extent::Undecided | Extent::LeftOut => false,
            Extent::Whole => true,
            Extent::Narrowed(decision) => decision.shape.is_none() && !decision.hides(column),
        }
    }

    /// Returns the sink's names of those `offered` columns that it receives.
    pub(crate) fn names(&self, offered: &[String]) -> Vec<String> {
        if let Extent::Narrowed(decision) = &self.0
            && let Some(shape) = decision.bound_shape()
        {
            return shape.cell_names(offered);
        }
        offered.iter().filter(|name| self.keeps(name)).cloned().collect()
    }

    /// Returns the part of a batch of cells that the sink receives, or the reason why it is unknown.
    pub(crate) fn apply(&self, offered: &[String], batch: Bytes) -> Result<Bytes, String> {
        if let Extent::Narrowed(decision) = &self.0
            && let Some(shape) = decision.bound_shape()
        {
            return shape.apply_to_cells(offered, &batch).map_err(|error| error.what);
        }

        let is_kept: Vec<_> = offered.iter().map(|name| self.keeps(name)).collect();
        if is_kept.contains(&false) {
            return retain_cells(&batch, &is_kept).map_err(|invalid| invalid.to_string());
        }
        Ok(batch)
    }
}
