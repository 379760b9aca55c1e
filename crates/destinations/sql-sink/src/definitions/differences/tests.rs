//! Tests of the decisions, without servers.

use highwater_pipeline_traits::kind::Impact;

use super::repair::RepairPlanner;
use super::*;

fn item(kind: &str, name: &str, content: &str) -> DefinitionItem {
    DefinitionItem {
        kind: kind.to_owned(),
        name: name.to_owned(),
        address: Some(name.to_owned()),
        content: content.to_owned(),
        removal: format!("DROP {name}"),
        ..DefinitionItem::default()
    }
}

fn survey(
    level: CopyLevel,
    source: &[DefinitionItem],
    target: &[DefinitionItem],
) -> DefinitionSurvey {
    let extent = CopiedExtent {
        names: BTreeMap::new(),
        default_schema: String::new(),
        roles: String::new(),
        is_whole: true,
        level: Some(level),
        is_filtered: false,
    };
    let mut survey = DefinitionSurvey::new(Engine::Postgres, extent, CreationRecords::default());
    survey.source.items = source.to_vec();
    survey.target.items = target.to_vec();
    survey.ledger.copies_all = level == CopyLevel::Full;
    survey
}

#[test]
fn only_the_spellings_of_a_restore_are_equal() {
    for (kind, first, second, expected) in [
        ("view", "(((a) AND (b)) AND (c))", "((a) AND (b) AND (c))", true),
        ("view", "(((a) OR (b)) AND (c))", "((a) OR ((b) AND (c)))", false),
        ("view", "ANY ((ARRAY['a', ']'])::text[])", "ANY (ARRAY[('a')::text, (']')::text])", true),
        ("view", "SELECT t.a FROM s.t WHERE t.b", "SELECT a FROM s.t WHERE b", true),
        ("view", "SELECT t.a FROM s.t, s.u", "SELECT u.a FROM s.t, s.u", false),
        ("view", "'it''s  é'", "'it''s é'", false),
        ("view", ") ('", ") (", false),
        ("function", "$$a  b$$", "$$a b$$", false),
    ] {
        let survey = survey(CopyLevel::Full, &[item(kind, "v", first)], &[item(kind, "v", second)]);
        assert_eq!(survey.gaps().is_empty(), expected, "{first}");
    }
}

#[test]
fn a_missing_object_that_changes_results_matters_at_every_level() {
    for (level, kind, is_finished, expected) in [
        (CopyLevel::Tables, "trigger", false, Impact::Essential),
        (CopyLevel::Tables, "unique index", true, Impact::Essential),
        (CopyLevel::Full, "trigger", false, Impact::Pending),
        (CopyLevel::Full, "trigger", true, Impact::Essential),
        (CopyLevel::Full, "event trigger", false, Impact::Essential),
        (CopyLevel::Full, "index", true, Impact::Minor),
    ] {
        let differences = survey(level, &[item(kind, "x", "")], &[]).differences(is_finished);
        assert_eq!(differences[0].impact, expected, "{level:?} {kind}");
    }
}

#[test]
fn an_object_is_dropped_only_if_highwater_created_it_and_its_dependents() {
    let items = [item("function", "f", ""), item("view", "v", "")];
    for (existing, expected) in [(0..0, "DROP v; DROP f"), (0..1, ""), (1..2, "")] {
        let mut survey = survey(CopyLevel::Full, &[], &items);
        survey.target.dependents.insert("f".to_owned(), vec!["v".to_owned()]);
        survey.ledger.claim(&items, &items[existing]);
        survey.ledger.settle(&items);
        let plan = RepairPlanner::new(&survey).plan(&survey.gaps()[0]);
        let sql: String = plan.attempts.iter().map(|it| it.statements.join("; ")).collect();
        assert_eq!(sql, expected);
    }
}
