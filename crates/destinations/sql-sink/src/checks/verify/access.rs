//! Compares the access (owners, privileges and settings) of two databases, and records who could write.
//!
//! A freeze is a `REVOKE` that only stops the writes to the source for a cut-over. It must not be copied.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_database::Address;
use highwater_pipeline_traits::connector::{Connector, Pipeline, is_set};
use highwater_pipeline_traits::endpoint::{Endpoint, STATEMENT_TIMEOUT};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Comparison, Draft, refused};
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::selection::{Narrowing, selected};
use highwater_pipeline_traits::text::safe;
use highwater_verify::{Cause, CopyOptions, Database, Engine, Listed, TargetNames};

use crate::checks::privileges::freeze::{self, HeldPrivileges, Loss};
use crate::checks::privileges::{self, PrivilegeScope};
use crate::checks::stored::config::{LEVEL, configure_comparison};
use crate::checks::stored::document::StoredDocument;
use crate::shared::settings::{ROLE_MAP, RoleMap};
use crate::shared::sql::bookkeeping::Document;

/// The two databases, and the pipeline's part of them.
pub(crate) struct AccessSides {
    pub(crate) source: Database,
    pub(crate) target: Database,
    pub(crate) scope: PrivilegeScope,
}

/// Returns true if a cut-over of the sink copies access.
pub(crate) fn is_access_copied([source, target]: [&Endpoint; 2], sink: &Connector) -> bool {
    source.engine == target.engine && is_set(&sink.config, LEVEL, "full")
}

pub(crate) fn role_map(sink: &Connector) -> Result<RoleMap, CommandError> {
    let roles = RoleMap::parse(sink.config[ROLE_MAP].as_str().unwrap_or_default());
    roles.map_err(|why| refused(&format!("{ROLE_MAP} {why}"), "correct it"))
}

/// Warns of the entries of a newly given role map that can have no effect (rule U5).
pub(crate) async fn check_role_map(
    operator: &dyn Operator,
    draft: &Draft,
    target: &mut Database,
) -> Result<(), CommandError> {
    let given = draft.options.sink_settings.get(ROLE_MAP).and_then(|text| text.as_str());
    // The validation of the sink's settings rejects a malformed map.
    if let (Some(Ok(roles)), Some(source)) = (given.map(RoleMap::parse), &draft.source) {
        let mut source = Database::connect(source.address(), "source", STATEMENT_TIMEOUT).await?;
        for warning in roles.unknown(&mut source, target).await {
            operator.warn(&safe(warning));
        }
    }
    Ok(())
}

/// Returns the document in the target that records the source's privileges.
const fn privilege_record(sink: &str) -> StoredDocument<'_> {
    StoredDocument { document: Document::Grants, sink }
}

impl AccessSides {
    /// Connects to both databases, and selects no tables yet.
    pub(crate) async fn connect(
        [source, target]: [&Address; 2],
        timeout: Duration,
    ) -> Result<Self, CommandError> {
        let has_own_path = matches!(target, Address::Postgres(it) if !it.search_path.is_empty());
        Ok(Self {
            source: Database::connect(source, "source", timeout).await?,
            target: Database::connect(target, "target", timeout).await?,
            scope: PrivilegeScope { has_own_path, ..PrivilegeScope::default() },
        })
    }

    pub(crate) async fn select_pipeline(
        &mut self,
        pipeline: &Pipeline,
        narrowing: &Narrowing,
    ) -> Result<(), CommandError> {
        let mut options = CopyOptions::default();
        configure_comparison(&pipeline.sink, &mut options);
        let format = options.base.table_format.as_deref();
        let names = self.target.target_names(&self.source, format).await?;
        let tables = selected(&pipeline.source.config, &self.source.tables().await?)?;
        let names = names.folded(options.folds_names);
        self.select(&narrowing.tables(tables), &names, Some(&pipeline.sink)).await
    }

    pub(crate) async fn select(
        &mut self,
        tables: &[Listed],
        names: &TargetNames,
        sink: Option<&Connector>,
    ) -> Result<(), CommandError> {
        let Self { source, target, scope } = self;
        let is_mysql = source.engine == Engine::MySql;
        let all = source.tables().await?;

        // A schema is shared if the target has a table there that is neither a copy nor Highwater's own.
        let source_tables =
            all.iter().filter(|table| !is_mysql || table.name.schema == source.name);
        let copy_names: BTreeSet<_> = source_tables.map(|table| names.of(&table.name)).collect();
        let unrelated_tables =
            target.tables().await?.into_iter().map(|table| table.name).filter(|name| {
                !copy_names.contains(name)
                    && !name.table.starts_with("highwater_")
                    && (!is_mysql || name.schema == target.name)
            });

        let lineages = tables.iter().flat_map(|table| table.ancestors.iter().chain([&table.name]));
        scope.copies = lineages.map(|name| (name.clone(), names.of(name))).collect();
        scope.shared_schemas = unrelated_tables.map(|name| name.schema).collect();
        scope.roles = sink.map(role_map).transpose()?.unwrap_or_default();
        Ok(())
    }

    /// Adds the differences to the result of `highwater verify`.
    pub(crate) async fn report(&mut self, comparison: &mut Comparison) -> Result<(), CommandError> {
        match privileges::plan(&mut self.source, &mut self.target, &self.scope).await {
            Err(error) if error.cause == Cause::Connection => return Err(error.into()),
            Err(error) => {
                comparison.remarks.push(format!("access was not compared, because {}", error.what));
            }
            Ok(plan) => {
                comparison.access = plan.fixes.into_iter().map(|fix| fix.difference).collect();
                comparison.remarks.extend(plan.unread.map(|fix| fix.difference.text()));
                comparison.remarks.extend(plan.notes);
            }
        }
        Ok(())
    }

    /// Returns the source's present privileges, and the roles that can write less than the record
    /// says. Returns `None` without a record.
    pub(crate) async fn losses(
        &mut self,
        sink: &str,
    ) -> Result<Option<(Vec<Loss>, freeze::Holdings)>, CommandError> {
        let earlier = privilege_record(sink).read::<Vec<HeldPrivileges>>(&mut self.target).await?;
        let Some(earlier) = earlier else { return Ok(None) };
        let present = freeze::read(&mut self.source, &self.scope).await?;
        Ok(present.map(|present| (present.losses(&earlier), present)))
    }
}

/// Records the source's privileges while applications still use it. Lost ones stay in the record,
/// unless the pipeline `is_new`. Returns a warning for each loss that is no freeze, or whose name the
/// operator `accepts`.
pub(crate) async fn record_privileges(
    endpoints: [&Endpoint; 2],
    pipeline: &Pipeline,
    narrowing: &Narrowing,
    is_new: bool,
    accepts: impl Fn(&str) -> bool,
) -> Result<Vec<String>, CommandError> {
    if !is_access_copied(endpoints, &pipeline.sink) {
        return Ok(Vec::new());
    }

    let mut sides =
        AccessSides::connect(endpoints.map(Endpoint::address), STATEMENT_TIMEOUT).await?;
    sides.select_pipeline(pipeline, narrowing).await?;
    let Some(mut present) = freeze::read(&mut sides.source, &sides.scope).await? else {
        return Ok(Vec::new());
    };

    let document = privilege_record(&pipeline.sink.name);
    let stored = document.read::<Vec<HeldPrivileges>>(&mut sides.target).await?;
    let earlier = if is_new { None } else { stored };
    let mut warnings = Vec::new();
    for mut loss in present.losses(earlier.as_deref().unwrap_or_default()) {
        // A loss is permanent if the operator says so, or if it is partial and not declared a freeze.
        if accepts(&loss.revocation()) || !(loss.is_total || accepts(&loss.freeze())) {
            warnings.push(loss.warning());
            for holding in &mut loss.holdings {
                holding.is_revoked = true;
            }
        }
        present.holdings.extend(loss.holdings);
    }

    if earlier.as_ref() != Some(&present.holdings) {
        document.store(endpoints[1], &present.holdings).await?;
    }
    Ok(warnings)
}
