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
        terms().remedy(&format!("to skip, run {patch}{others}")),
        format!("to skip, put these lines into /f.yaml:\n    {lines}\n  {APPLY}{others}")
    );
}

#[test]
fn patterns_become_names_only_if_they_mean_the_same() {
    let worded = |list| terms().remedy(&Action::set("table.exclude.list", list).of("shop"));
    assert!(worded(r"a\.b,c\..*").contains("source:\n      exclude_tables: [a.b, \"c.*\"]\n"));
    assert!(worded(r"a\.(b|c)").contains(r#"table.exclude.list: "a\\.(b|c)""#));
}

#[test]
fn a_change_that_the_file_cannot_make_keeps_its_command() {
    let unset = |key: &str| Action::Unset(key.to_owned()).of("shop");
    assert_eq!(
        terms().remedy(&unset("own")),
        format!("remove own from the source in /f.yaml, {APPLY}")
    );

    let quoted = format!("table \"{}\"", Action::set("k", "v").of("shop"));
    for kept in [unset("patched"), Action::set("k", "v").of("shop-by-hand"), quoted] {
        assert_eq!(terms().remedy(&kept), kept);
    }

    let moved = Action::set("database.hostname", "h").of("shop");
    assert_eq!(terms().remedy(&moved), format!("{moved} (and make the same change in /f.yaml)"));
    let refusal = format!("first run {}", Action::set("k", "v").of("shop-copy"));
    assert_eq!(terms().plan_advice(&refusal), refusal);
}

#[test]
fn a_deletion_becomes_a_change_of_the_pipeline() {
    let delete = Action::Delete { drops_slot: true };
    for (command, expected) in [
        (delete.of("shop"), "highwater pipeline delete shop".to_owned()),
        (delete.of("shop-copy"), format!("remove destination copy from /f.yaml, {APPLY}")),
        (delete.of("other"), delete.of("other")),
    ] {
        assert_eq!(terms().remedy(&command), expected);
    }
}
