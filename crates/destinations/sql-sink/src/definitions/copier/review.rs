//! Reviews the constants of the definitions that use a table with a mask or a `where`.
//!
//! The first plan that copies a kind of definition shows and releases them all. A later one releases only
//! those that the file names. A definition whose constant is a hidden value in the source's rows is never
//! released.

use std::collections::BTreeSet;

use highwater_connector::ConnectorError;
use highwater_pipeline_traits::text::cut;

use super::{Copier, ShapedObjects};
use crate::definitions::changes::DdlChange;
use crate::definitions::model::{DefinedTable, DefinitionCatalog, Omission, OtherObject, Reason};
use crate::definitions::reader::CatalogSession;
use crate::definitions::reviewed;
use crate::definitions::shaped::review::{
    Definition, Guards, Reviewed, digest, hidden_columns, values_in,
};
use crate::error::Result;
use crate::shared::settings::{CopyLevel, REVIEW_CONSENT};
use crate::shared::sql::SinkDialect as _;
use crate::shared::types::Engine;

/// An entry of every result, because an empty setting means that there was no review.
const DONE: &str = "done";

/// The number of characters that a plan shows of each constant.
const SHOWN_WIDTH: usize = 60;

/// The circumstances of a review.
pub(crate) struct ReviewRequest<'a> {
    /// The level up to which the stored copy holds definitions back. For the others, this plan is the first.
    pub guarded_level: CopyLevel,
    /// Whether the earlier constants must be searched for hidden values, as after a change of the rules.
    pub checks_again: bool,
    /// The codes of the definitions that the file releases.
    pub consent: Vec<&'a str>,
}

/// The result of a review.
#[derive(Default)]
pub(crate) struct Review {
    /// The entries of the sink's setting.
    pub result: BTreeSet<String>,
    /// The newly released definitions, each with its constants.
    pub released: Vec<String>,
    /// A sentence about each definition that waits.
    pub waiting: Vec<String>,
}

impl ReviewRequest<'_> {
    /// `guarded` are the definitions within `guarded_level`, `kept` the earlier results that still hold,
    /// `present` the constants that the target has, and `hidden` the hidden values in lower case.
    fn decide(
        &self,
        [definitions, guarded]: [&[Definition]; 2],
        [kept, present]: [&Reviewed; 2],
        hidden: &BTreeSet<String>,
    ) -> Review {
        let mut review = Review { result: kept.clone(), ..Review::default() };
        review.result.insert(DONE.to_owned());
        let known = kept | present;
        let mut held: BTreeSet<_> = guarded.iter().flat_map(|it| &it.constants).collect();
        held.retain(|constant| !known.contains(&digest(constant)));

        for definition in definitions.iter().filter(|it| !it.is_reviewed(kept)) {
            let Definition { kind, name, constants } = definition;
            let mut values = constants.iter().flat_map(|it| values_in(it));
            let is_first = constants.iter().all(|it| !held.contains(it));
            review.result.remove(&definition.hidden_mark());
            if values.any(|it| hidden.contains(&it.to_lowercase())) {
                review.result.insert(definition.hidden_mark());
            } else if definition.is_reviewed(&known) {
                review.result.extend(constants.iter().map(|it| digest(it)));
            } else if is_first || self.consent.contains(&definition.code().as_str()) {
                review.result.extend(constants.iter().map(|it| digest(it)));
                let shown =
                    constants.iter().map(|it| format!("'{}'", cut(it.clone(), SHOWN_WIDTH)));
                review
                    .released
                    .push(format!("{kind} {name}: {}", Vec::from_iter(shown).join(", ")));
            } else {
                review
                    .waiting
                    .push(format!("{kind} {name} is not copied, because {}", cause(definition)));
            }
        }
        review
    }
}

/// Returns true for a table's clause that only the level `full` copies.
fn is_full_clause(definition: &Definition) -> bool {
    ["default", "check constraint"].contains(&definition.kind.as_str())
}

fn cause(waiting: &Definition) -> String {
    format!(
        "it has a constant that nobody has reviewed; to copy it, add {} to the destination's setting \
         {REVIEW_CONSENT}, and apply the file",
        waiting.code()
    )
}

impl Copier {
    /// Lists the definitions that use a guarded table, and that a review can release.
    fn guarded(
        &self,
        source: &DefinitionCatalog,
        objects: Option<&ShapedObjects>,
        others: &[OtherObject],
    ) -> Vec<Definition> {
        let guards = Guards::of(source, &self.settings.selection);
        let mut all: Vec<_> = guards.clauses().collect();
        match objects {
            Some(objects) => all.extend(objects.using(source.engine, &guards, others)),
            None => all.extend(guards.functions()),
        }
        all
    }

    /// Reports the definitions that wait for a review. They count as rejected, so that a promotion
    /// or a cut-over does not pass over them.
    pub(super) fn waiting(
        &self,
        source: &DefinitionCatalog,
        objects: Option<&ShapedObjects>,
        others: &[OtherObject],
        reviewed: &Reviewed,
    ) -> Vec<Omission> {
        let mut all = self.guarded(source, objects, others);
        all.retain(|it| !it.is_reviewed(reviewed) && !reviewed.contains(&it.hidden_mark()));
        let omission = |it: &Definition| {
            DdlChange::new(&it.kind, &it.name, String::new()).omitted(Reason::Rejected(cause(it)))
        };
        all.iter().map(omission).collect()
    }

    /// Reviews the source's definitions. Changes nothing.
    ///
    /// # Errors
    /// If a catalog or a guarded table cannot be read.
    pub(crate) async fn review(
        &self,
        request: &ReviewRequest<'_>,
    ) -> Result<Review, ConnectorError> {
        let source = self.original_tables().await?;
        let objects = self.shaped_objects.as_ref();
        let others = if objects.is_some() { self.source(&[]).await?.others } else { Vec::new() };
        let mut definitions = self.guarded(&source, objects, &others);
        // A copy without these clauses is spared the search of its tables.
        if self.settings.schema_copy.level != CopyLevel::Full {
            definitions
                .retain(|it| !is_full_clause(it) || request.consent.contains(&it.code().as_str()));
        }
        let guarded = match request.guarded_level {
            CopyLevel::None => Vec::new(),
            CopyLevel::Tables if self.settings.schema_copy.level == CopyLevel::Full => {
                let all = self.guarded(&source, None, &[]);
                all.into_iter().filter(|it| !is_full_clause(it)).collect()
            }
            CopyLevel::Tables | CopyLevel::Full => definitions.clone(),
        };

        let mut kept = Reviewed::new();
        let mut present = Box::pin(reviewed::in_target(&self.settings)).await?;
        let earlier = reviewed::constants(&self.settings).await?.iter().cloned();
        if request.checks_again {
            present.extend(earlier);
        } else {
            kept.extend(earlier);
        }

        let unchecked = definitions.iter().filter(|it| !it.is_reviewed(&kept));
        let values: BTreeSet<_> =
            unchecked.flat_map(|it| &it.constants).flat_map(|it| values_in(it)).collect();
        let hidden = Box::pin(self.hidden_among(&source, &values)).await?;
        Ok(request.decide([&definitions, &guarded], [&kept, &present], &hidden))
    }

    /// Returns those of the `values` that the rules hide in the source's rows, in lower case.
    async fn hidden_among(
        &self,
        source: &DefinitionCatalog,
        values: &BTreeSet<&str>,
    ) -> Result<BTreeSet<String>> {
        let mut hidden = BTreeSet::new();
        // Only the connector of Oracle or SQL Server has a session.
        if values.is_empty() || source.foreign.is_some() {
            return Ok(hidden);
        }

        let mut session = self.source_session().await?;
        for table in &source.tables {
            if let Some(sql) = self.search_query(source.engine, table, values) {
                let found = CatalogSession::Separate(&mut session).rows(&sql).await?.concat();
                hidden.extend(found.iter().map(|it| it.to_lowercase()));
            }
        }
        Ok(hidden)
    }

    /// Returns the query that finds the `values` in the hidden columns of `table`, in one scan.
    fn search_query(
        &self,
        engine: Engine,
        table: &DefinedTable,
        values: &BTreeSet<&str>,
    ) -> Option<String> {
        let text = if engine == Engine::MySql { "char" } else { "text" };
        let mut results = Vec::new();
        let mut conditions = Vec::new();
        for column in hidden_columns(table, &self.settings.selection) {
            let hidden = values.iter().filter(|it| column.hides(it));
            let list: Vec<_> = hidden.map(|it| format!("lower({})", engine.literal(it))).collect();
            if !list.is_empty() {
                let name = engine.quoted(&table.columns[column.position].name);
                let value = format!("lower(CAST({name} AS {text}))");
                let condition = format!("{value} IN ({})", list.join(", "));
                results.push(format!("CASE WHEN {condition} THEN {value} ELSE '' END"));
                conditions.push(condition);
            }
        }

        let name = engine.qualified(&table.name);
        (!results.is_empty()).then(|| {
            format!(
                "SELECT DISTINCT {} FROM {name} WHERE {}",
                results.join(", "),
                conditions.join(" OR ")
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(name: &str, constant: &str) -> Definition {
        let constants = [constant.to_owned()].into();
        Definition { kind: "view".to_owned(), name: name.to_owned(), constants }
    }

    #[test]
    fn only_the_first_plan_or_the_file_releases_a_constant_and_never_a_hidden_value() {
        let views =
            [view("old", "new"), view("later", "paid"), view("boss", "WHERE email = 'Ada@b'")];
        let codes = views.each_ref().map(Definition::code);
        let every_code: Vec<_> = codes.iter().map(String::as_str).collect();
        let hidden = ["ada@b".to_owned()].into();
        let earlier: Reviewed = [digest("new")].into();

        for (guarded, consent, expected) in [
            (&views[..0], Vec::new(), [true, true, false]),
            (&views[..1], Vec::new(), [true, true, false]),
            (&views[..], Vec::new(), [true, false, false]),
            (&views[..], every_code, [true, true, false]),
        ] {
            let guarded_level = CopyLevel::Tables;
            let request = ReviewRequest { guarded_level, checks_again: false, consent };
            let review = request.decide([&views, guarded], [&earlier, &Reviewed::new()], &hidden);
            assert_eq!(views.each_ref().map(|it| it.is_reviewed(&review.result)), expected);
            assert_eq!(review.waiting.len(), usize::from(!expected[1]));
            assert!(!review.released.concat().contains("Ada"));
        }
        assert_ne!(
            view("later", "void").code(),
            codes[1],
            "a code covers only the present constants"
        );
    }
}
