//! Compares a source's tables with their documents.
//!
//! `compare` serves a source that is queried with SQL, and `compare_rows` one that delivers its rows. Both
//! leave out the columns whose stored form cannot be compared, and list them as *unchecked*. A table that is
//! *only nested* has no documents of its own, and is compared inside those of its root table.

use std::marker::PhantomData;
use std::time::Duration;

use async_trait::async_trait;
use highwater_connector::name_parts;
use highwater_pipeline_traits::connector::Connector;
use highwater_pipeline_traits::endpoint::TARGET_PASSWORD;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::host::Host;
use highwater_pipeline_traits::kind::{
    Comparison, INCOMPLETE, Settings, SourceRows, SourceTables, Verifier,
};
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::selection::qualified;
use highwater_pipeline_traits::text::safe;
use highwater_verify::{CopyOptions, Listed, RowTarget, StreamedTarget as _, TableName};

use super::reader::BlockingReader;
use super::references::{JoinCheck, query_references};
use super::settings::{StoreSettings, concealed_key, settings_of};
use super::{CommandResult, Contents, DocumentLayer, KEEPS_NO_ROWS, StoreKind};
use crate::keyed::KeyedCopies;

const IGNORES_EXPIRED: &str = "The target's rows expire, so a missing row is not a difference.";

pub(super) struct StoreVerifier<K, L> {
    server: Option<Host>,
    /// The operator's settings, which replace the sink's.
    given: Settings,
    kind: PhantomData<(K, L)>,
}

/// The copies of one sink, and what their comparison leaves out.
struct ComparedCopies<K> {
    copies: KeyedCopies<BlockingReader<K>>,
    /// The listed tables that have a place of their own in the store.
    tables: Vec<Listed>,
    unchecked: Vec<String>,
    remarks: Vec<String>,
}

impl<K: StoreKind, L: DocumentLayer> StoreVerifier<K, L> {
    pub(super) const fn new(server: Option<Host>, given: Settings) -> Self {
        Self { server, given, kind: PhantomData }
    }

    /// Opens the copies of `tables`, and adds what cannot be compared to `options`.
    fn open(
        &self,
        sink: Option<&Connector>,
        tables: &[Listed],
        options: &mut CopyOptions,
    ) -> CommandResult<ComparedCopies<K>> {
        let values = self.sink_settings(sink)?;
        let settings = StoreSettings::<K>::of_sink(&values, self.server.as_ref())?;
        let copies =
            KeyedCopies::new(BlockingReader { settings, stored_outline: L::stored_outline });

        let outline = copies.outline()?;
        // A source without SQL has described names, which are not split into a schema and a table.
        let is_described = tables.iter().any(|table| table.name.is_described());
        // The nested tables are read too, even if they are not listed.
        let nested = outline.nested_tables().into_iter().map(|it| table_name(it, is_described));
        let read: Vec<_> = tables.iter().map(|table| table.name.clone()).chain(nested).collect();

        let mut unchecked = Vec::new();
        for (table, field) in copies.incomparable_fields(&read)? {
            let column = format!("{table}.{}", options.shapes.source_column(table, &field));
            unchecked.push(format!("{column}: the JSON form of its type cannot be compared"));
            options.base.ignored_columns.push(column);
        }

        options.allows_missing_rows = K::contents(&values) == Contents::ExpiringRows;
        let mut remarks = Vec::new();
        if options.allows_missing_rows {
            remarks.push(IGNORES_EXPIRED.to_owned());
        }

        let (only_nested, tables): (Vec<_>, Vec<_>) = tables.iter().cloned().partition(|table| {
            // A partition is nested if a partitioned table that contains it is.
            let mut names = table.ancestors.iter().chain([&table.name]);
            names.any(|name| outline.is_only_nested(&qualified(name)))
        });
        for Listed { name, .. } in only_nested {
            remarks.push(format!("{name} is compared only inside the documents that contain it."));
        }
        Ok(ComparedCopies { copies, tables, unchecked, remarks })
    }

    fn sink_settings(&self, sink: Option<&Connector>) -> CommandResult<Settings> {
        // The store has the sink's state under the sink's name.
        let sink = sink.ok_or_else(|| {
            let what = "no running server has a sink for this target";
            CommandError::unchanged(Exit::NotFound, INCOMPLETE, what)
                .remedy("start the pipeline, and run highwater pipeline verify with its name")
        })?;

        let mut values = settings_of(&sink.config);
        values.extend(self.given.clone());
        values.insert("name".to_owned(), sink.name.clone());
        if K::contents(&values) == Contents::Nothing {
            return Err(CommandError::unchanged(Exit::Refused, INCOMPLETE, KEEPS_NO_ROWS)
                .remedy("verify the other destinations"));
        }
        if let Some(key) = concealed_key(&values) {
            let what = format!("only the server knows the sink's {key}");
            return Err(CommandError::unchanged(Exit::Refused, INCOMPLETE, what).remedy(format!(
                "run highwater pipeline verify, or set {TARGET_PASSWORD} for a password"
            )));
        }
        Ok(values)
    }
}

/// Returns the name that a comparison has for a table. `is_described` is true for a source without SQL.
fn table_name(qualified: &str, is_described: bool) -> TableName {
    match name_parts(qualified).as_slice() {
        [schema, table] if !is_described => {
            TableName { schema: schema.clone(), table: table.clone() }
        }
        _ => TableName::described(qualified),
    }
}

impl<K: StoreKind> ComparedCopies<K> {
    /// Fails if documents contradict a foreign key. The comparison joins as the sink has, so it would agree
    /// with them.
    async fn check_joins(&self, source: &mut SourceTables<'_>) -> CommandResult<()> {
        let outline = self.copies.outline()?;
        if outline.roots.is_empty() {
            return Ok(());
        }

        let joined: Vec<_> = outline.tables().into_iter().map(|it| table_name(it, false)).collect();
        let references = query_references(&mut source.database, &joined).await?;
        let shapes = &source.options.shapes;
        let check = JoinCheck {
            references: &references,
            engine: source.database.engine,
            column_of: &|table, field| shapes.source_column(&table_name(table, false), field),
        };

        for Listed { name, .. } in &self.tables {
            let root = qualified(name);
            // The comparison reports documents that have not been built yet.
            if let Some(members) = outline.roots.get(&root)
                && let Ok(joins) = self.copies.nested_tables(name)
                && let Some(member) = check.contradicted_member(&root, members, &joins)
            {
                let what = format!(
                    "the member {member} of the documents of {root} is joined to other columns than its \
                     foreign key names"
                );
                return Err(CommandError::unchanged(Exit::Refused, INCOMPLETE, safe(what)).remedy(
                    "wait until the destination has rebuilt the documents, or follow its status if it \
                     has stopped them; then verify again",
                ));
            }
        }
        Ok(())
    }

    fn annotate(self, mut comparison: Comparison) -> Comparison {
        // The sink commits each batch at once.
        comparison.commit_interval = None;
        comparison.unchecked.extend(self.unchecked);
        comparison.remarks.extend(self.remarks);
        comparison
    }
}

#[async_trait(?Send)]
impl<K: StoreKind, L: DocumentLayer> Verifier for StoreVerifier<K, L> {
    async fn compare(
        &mut self,
        operator: &dyn Operator,
        mut source: SourceTables<'_>,
        sink: Option<&Connector>,
    ) -> CommandResult<Comparison> {
        let target = self.open(sink, source.tables, &mut source.options)?;
        target.check_joins(&mut source).await?;
        // The new binding has a shorter lifetime, so that it can borrow the tables from `target`.
        let mut source: SourceTables<'_> = source;
        source.tables = &target.tables;
        let comparison = source.compare_streamed(operator, &target.copies, Duration::ZERO).await?;
        Ok(target.annotate(comparison))
    }

    async fn compare_rows(
        &mut self,
        operator: &dyn Operator,
        mut source: SourceRows<'_>,
        sink: Option<&Connector>,
    ) -> CommandResult<Comparison> {
        let target = self.open(sink, source.tables, &mut source.options)?;
        // As in `compare`, the new binding shortens the lifetime.
        let mut source: SourceRows<'_> = source;
        source.tables = &target.tables;
        let comparison =
            source.compare(operator, RowTarget::Streamed(&target.copies), None).await?;
        Ok(target.annotate(comparison))
    }
}
