//! Rejects the options that a pipeline's source or target cannot honour. No I/O.

use highwater_connector::SourceKind;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Form, ReplicateOptions, SchemaLevel};
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::remedy::{Choice, Remedy};

pub(crate) fn check(
    operator: &dyn Operator,
    options: &ReplicateOptions,
    source: &dyn SourceKind,
    target: &Form,
) -> Result<(), CommandError> {
    let copies_schema = options.schema.is_some_and(|level| level != SchemaLevel::None);
    let for_databases: [(bool, Remedy, &str); 4] = [
        (
            copies_schema,
            Choice::Schema.into(),
            "the tables get their columns and key, and have no indexes or constraints",
        ),
        (
            options.lower_case_names,
            Choice::LowerCaseNames.into(),
            "the tables keep the source's names",
        ),
        (options.dry_run, "--dry-run".into(), "it prints SQL, and this sink runs none"),
        (
            options.overwrite && !target.accepts_overwrite(),
            Choice::Overwrite.into(),
            "the sink writes only tables that it created, so drop any other table of the same name",
        ),
    ];
    for (is_given, option, reason) in for_databases {
        if is_given && !target.is_database {
            let option = operator.wording(option);
            let what = format!("{option} does not apply to {} tables", target.choice.label);
            return Err(CommandError::usage(what).remedy(format!("omit {option}; {reason}")));
        }
    }

    if options.lower_case_names && !source.has_definitions() && !source.is_queryable() {
        let what = format!("--lower-case-names does not apply to {}", source.product());
        return Err(CommandError::usage(what).remedy("omit --lower-case-names"));
    }
    if copies_schema && !source.is_queryable() && !source.has_definitions() {
        let schema = operator.wording(Choice::Schema.into());
        let what = format!("{schema} cannot copy the definitions of {}", source.product());
        return Err(CommandError::usage(what)
            .remedy(format!("omit {schema}; new tables get their columns and primary key")));
    }
    Ok(())
}
