use highwater_connector::remedy::{Action, Advice, RESTART_TASK, TASK_RETRIES};
use highwater_connector::{CONNECTOR_NAME, Severity, advice};

use super::*;

const APPLY: &str = "then run highwater pipeline apply /f.yaml";

fn terms() -> FileTerms {
    let connectors = ["shop", "shop-copy"].map(|name| (name.to_owned(), ["own".to_owned()].into()));
    FileTerms::new("shop", "/f.yaml", connectors.into())
}

#[test]
fn a_patch_becomes_lines_and_the_other_steps_stay() {
    let patch = Action::set_all(&[("a.b", "null"), ("connection.password", "P")]).of("shop-copy");
    let others = "; highwater snapshot shop public.t; or, see `highwater doctor`";
    let lines = "destinations:\n      copy:\n        password: P\n        settings:\n          a.b: \"null\"";
    assert_eq!(
        terms().remedy(&advice!("to skip, run {patch}{others}")),
        format!("to skip, put these lines into /f.yaml:\n    {lines}\n  {APPLY}{others}")
    );
}

#[test]
fn the_file_is_applied_before_a_restart_that_depends_on_its_members() {
    let restart = Action::Restart.of("shop");
    assert_eq!(
        Wording::File(&terms()).reword(&advice!("check database.password; then {restart}")),
        "check `password:`; then apply any change of the file with highwater pipeline apply /f.yaml, \
         and run highwater pipeline restart shop --source"
    );
    assert_eq!(
        Wording::File(&terms()).reword(&advice!("grant the role; then {restart}")),
        "grant the role; then highwater pipeline restart shop --source"
    );
}

#[test]
fn a_replaced_command_is_no_step() {
    let worded = terms().remedy(&Action::set("a.b", "c").of("shop"));
    let steps: Vec<_> = worded.steps().map(|step| step.text).collect();
    assert_eq!(steps, ["highwater pipeline apply /f.yaml"]);
}

#[test]
fn a_destination_with_a_name_is_printed_with_its_key() {
    let keys = [("shop-copy".to_owned(), "reporting".to_owned())];
    let terms = terms().with_destination_keys(keys.into());

    let patch = terms.remedy(&Action::set("a.b", "c").of("shop-copy"));
    assert!(patch.contains("destinations:\n      reporting:\n"), "{patch}");
    assert_eq!(
        terms.remedy(&Action::Delete { drops_slot: false }.of("shop-copy")),
        format!("remove destination reporting from /f.yaml, {APPLY}")
    );
}

#[test]
fn patterns_become_names_only_if_they_mean_the_same() {
    let worded = |list| terms().remedy(&Action::set("table.exclude.list", list).of("shop"));
    assert!(worded(r"a\.b,c\..*").contains("source:\n      exclude_tables: [a.b, \"c.*\"]\n"));
    assert!(worded(r"a\.(b|c)").contains(r#"table.exclude.list: "a\\.(b|c)""#));
}

#[test]
fn a_change_of_something_that_the_file_lacks_keeps_its_command() {
    let unset = |key: &str| Action::Unset(key.to_owned()).of("shop");
    assert_eq!(
        terms().remedy(&unset("own")),
        format!("remove own from the source in /f.yaml, {APPLY}")
    );

    // A name that looks like a command is only text.
    let quoted = advice!("table {}", Action::set("k", "v").of("shop").as_str());
    for kept in [unset("patched"), Action::set("k", "v").of("shop-by-hand"), quoted] {
        assert_eq!(terms().remedy(&kept), kept);
    }
}

#[test]
fn a_setting_that_a_plan_refuses_to_change_is_applied_in_place() {
    assert_eq!(
        terms().remedy(&Action::set("connection.url", "URL").of("shop-copy")),
        format!("change `url:` of destination copy in /f.yaml, {APPLY} --in-place")
    );

    let worded = terms().remedy(&Action::set("begin", "earliest").of("shop-copy"));
    assert!(worded.ends_with(&format!("  begin: earliest\n  {APPLY} --in-place")), "{worded}");
}

#[test]
fn a_setting_that_shapes_the_tables_is_not_applied_in_place() {
    for key in ["write.mode", "primary.key.mode", "primary.key.fields", "table.name.format"] {
        let worded = terms().remedy(&Action::set(key, "v").of("shop-copy"));
        assert!(worded.contains("another name") && !worded.contains("--in-place"), "{worded}");
    }
}

#[test]
fn another_namespace_needs_a_new_destination() {
    assert_eq!(
        terms().remedy(&Action::set("iceberg.namespace", "other").of("shop-copy")),
        format!(
            "give destination copy another name in /f.yaml, and add these lines to it:\n    \
             settings:\n      iceberg.namespace: other\n  {APPLY}"
        )
    );
}

#[test]
fn a_replaced_command_keeps_its_server() {
    let url = " --url http://127.0.0.1:9000";
    for action in [Action::set("a.b", "c"), Action::Restart, Action::Show] {
        let command = action.of("shop");
        assert_eq!(terms().remedy(&advice!("{command}{url}")), terms().remedy(&command).then(url));
    }
}

#[test]
fn no_remedy_of_a_file_names_a_connector_or_a_task() {
    let keys = include_str!("members.txt").lines().filter_map(|line| line.split(' ').next());
    let mut actions: Vec<_> = keys.chain(["KEY", "a.b"]).map(|key| Action::set(key, "v")).collect();
    actions.extend([Action::Restart, Action::Show, Action::Update]);
    actions.push(Action::Delete { drops_slot: false });

    for action in actions {
        for command in [action.of("shop"), action.of("shop-copy"), action.into()] {
            let worded = terms().remedy(&advice!("{TASK_RETRIES}; {RESTART_TASK} ({command})"));
            assert!(!worded.contains("connector") && !worded.contains("task"), "{worded}");
        }
    }
}

#[test]
fn the_steps_are_the_text_and_name_what_a_button_acts_on() {
    let advice = advice!(
        "fix it, then run {}; or run {}",
        Action::Restart.of("shop-copy"),
        Action::snapshot("s.t").of("shop")
    );
    let printed = Wording::File(&terms()).print(&advice);

    let restart = "highwater pipeline restart shop --destination shop-copy";
    let snapshot = "highwater snapshot shop s.t";
    assert_eq!(printed.advice, format!("fix it, then run {restart}; or run {snapshot}"));
    assert_eq!(
        json!(printed.steps),
        json!([
            { "kind": "text", "text": "fix it, then run " },
            { "kind": "restart", "text": restart, "part": "shop-copy" },
            { "kind": "text", "text": "; or run " },
            { "kind": "snapshot", "text": snapshot, "part": "shop", "tables": ["s.t"] },
        ])
    );
    assert_eq!(Wording::Commands.print(&advice).advice, advice.to_string());
    assert!(Wording::Commands.print(&Advice::from("wait")).steps.is_empty());
}

#[test]
fn another_connectors_finding_changes_only_where_it_advises_the_file() {
    let remedy = advice!("{}; {RESTART_TASK} ({CONNECTOR_NAME})", Action::Update.of("shop"));
    let mut finding = Finding::new(Severity::Error, "X_1", "", "", remedy).of("other");
    terms().reword_finding(&mut finding);

    let expected = format!("correct the source in /f.yaml, {APPLY}; restart the task (other)");
    assert_eq!(finding.remedy, expected);
}

#[test]
fn a_running_part_names_the_members_of_its_file() {
    let text = "add it to table.exclude.list, check database.password or \"table.include.list\"";
    let expected = "add it to `exclude_tables:`, check `password:` or \"table.include.list\"";

    assert_eq!(Wording::File(&terms()).reword(&text.into()), expected);
    assert_eq!(terms().remedy(&text.into()), text);
}

#[test]
fn a_deletion_becomes_a_change_of_the_pipeline() {
    let delete = Action::Delete { drops_slot: true };
    for (command, expected) in [
        (delete.of("shop"), "highwater pipeline delete shop".to_owned()),
        (delete.of("shop-copy"), format!("remove destination copy from /f.yaml, {APPLY}")),
        (delete.of("other"), delete.of("other").to_string()),
    ] {
        assert_eq!(terms().remedy(&command), expected);
    }
}
