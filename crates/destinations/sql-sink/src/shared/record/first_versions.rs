//! Builds the shapes that a source's tables had when its connector first started.

use std::sync::Arc;

use highwater_connector::TableDescription;

use super::Shape;
use super::described::ShapeInputs;
use crate::error::Result;
use crate::shared::settings::Settings;

impl Shape {
    /// Returns the first shape of each table in `descriptions`, which is the schema topic of the trail
    /// that this shape comes from. A later table of the same name is left out.
    pub(crate) fn first_versions(
        &self,
        settings: &Settings,
        generation: &str,
        descriptions: &[TableDescription],
    ) -> Result<Vec<Arc<Self>>> {
        let Some((trail, _)) = &self.source else { return Ok(Vec::new()) };

        // A partition counts only if it was described at the first position. The target cannot show that a
        // later one is new, because the sink creates it ahead of its records.
        let start = descriptions.iter().map(|it| &it.from_position).min();
        let is_first = |it: &&TableDescription| {
            it.version == 1
                && it.identity.revision == 1
                && !it.identity.is_dropped
                && !it.columns.is_empty()
                && (it.identity.parents.is_empty() || Some(&it.from_position) == start)
        };

        let shape = |description: &TableDescription| {
            let described = ShapeInputs {
                settings,
                topic: trail,
                source: self.source_names.with_table(&description.table),
                provenance: None,
                generation: generation.to_owned(),
                is_trail: true,
                has_row_id: false,
                has_rows: false,
            };
            described.shape(description)
        };
        descriptions.iter().filter(is_first).map(shape).collect()
    }
}
