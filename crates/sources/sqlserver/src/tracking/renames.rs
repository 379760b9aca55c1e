//! Follows the tables of a pipeline's include list through renames.

use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::source::{Name as _, warning_code};

use crate::catalog::user_tables;
use crate::error::Result;
use crate::schema::{TableName, UserTable};
use crate::source::SqlServer;

const RENAMED: &str = "renamed table";

impl SqlServer {
    /// Selects the listed tables under their present names. Returns the names that were selected only
    /// because of an earlier rename, and no longer are.
    pub(super) async fn follow_listed(&mut self) -> Result<Vec<TableName>> {
        if self.settings.listed.is_empty() {
            return Ok(Vec::new());
        }

        let mut former: Vec<_> = self.context.state.tables().keys().cloned().collect();
        former.retain(|name| self.settings.listed.is_renamed(&name.plain()));

        // A table may be renamed again while the catalog is being read.
        let start = self.settings.listed.after(&BTreeMap::new(), |_| false);
        loop {
            let all = user_tables(&mut self.session.connection).await?;
            let names: BTreeSet<_> = all.iter().map(|table| table.name.plain()).collect();
            let renames = start.after(&self.moves(&all), |name| names.contains(name)).renames();
            if renames == self.settings.listed.renames() {
                let warnings = renames.warnings(|it| names.contains(it));
                self.context.warnings.replace_general(
                    RENAMED,
                    warning_code::RULE_OUTDATED,
                    warnings,
                );
                former.retain(|name| !self.settings.selects(name, &all));
                return Ok(former);
            }

            // Clearing the instances forces `refresh` to select the tables again, under the new names.
            self.settings.listed.set(renames);
            self.session.catalog.instances.clear();
            self.refresh().await?;
        }
    }

    /// Maps the name under which each captured table was last described to its present one.
    fn moves(&self, all: &[UserTable]) -> BTreeMap<String, String> {
        let states = self.context.state.tables().values();
        let captured: BTreeSet<_> = states.map(|table| table.capture.source).collect();
        let moved = |table: &UserTable| {
            let described =
                self.context.output.history.by_id(&self.settings.table_id(table.object))?;
            Some((TableName::parse(&described.table)?.plain(), table.name.plain()))
        };

        all.iter().filter(|table| captured.contains(&table.object.id)).filter_map(moved).collect()
    }
}
