//! Ids and templates.

use highwater_keyed_sink::keyed::{Alphabet, Field, FieldType, IdFormat, Template};
use proptest::prelude::*;

/// Returns the ids of table `s.t`, whose key columns are `a` and `b`, or only `a`.
fn format(template: &str, kinds: &[FieldType]) -> Result<IdFormat, String> {
    let mut fields: Vec<_> =
        ["a", "b"].iter().zip(kinds).map(|(name, kind)| Field::new(name, *kind)).collect();
    fields.iter_mut().for_each(|field| field.is_key = true);
    Template::parse(template)?.ids("s.t", &fields)
}

#[test]
fn ids_keep_their_stored_forms() {
    let any = IdFormat::plain(Alphabet::Any, 512);
    let word = IdFormat::plain(Alphabet::Word, 511);
    let keys = format("{{{schema}}}.{table}:{b}-{a}", &[FieldType::Date, FieldType::Text]).unwrap();

    assert_eq!(any.id(&["a:b%"]), "a:b%");
    assert_eq!(any.id(&["a:b", "%"]), "a%3Ab:%25");
    assert_eq!(word.id(&["a_é", "-1"]), "a_5F_C3_A9__-1");
    assert_eq!(
        word.id(&[""]),
        "_he3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"
    );
    assert_eq!(keys.id(&["2024-02-29", "x-y@z"]), "{s}.t:x%2Dy@z-2024-02-29");
    assert_eq!(keys.id(&["infinity", ""]), "{s}.t:-%!infinity");
}

#[test]
fn only_the_whole_template_with_the_keys_types_matches() {
    let orders = format("order:{a}", &[FieldType::Integer]).unwrap();
    assert!(orders.matches("order:17") && orders.matches("order:-1") && orders.matches("order:0"));
    for other in
        ["order:17:lock", "order:17.lock", "order:latest", "order:017", "order:", "orders:1"]
    {
        assert!(!orders.matches(other), "{other}");
    }

    let users = format("user:{a}", &[FieldType::Text]).unwrap();
    assert!(users.matches("user:ann") && !users.matches("user:ann:lock"));
}

#[test]
fn templates_overlap_only_if_they_can_share_a_key() {
    use FieldType::{Integer, Text};

    for (first, second, kind, expected) in [
        ("order:{a}", "order:{a}", Integer, true),
        ("order:{a}", "order:1{a}", Integer, true),
        ("order:{a}:x", "order:7:{a}", Text, true),
        ("order{a}", "orders{a}", Text, true),
        ("order{a}", "orders{a}", Integer, false),
        ("order:{a}", "orders:{a}", Text, false),
        ("order:{a}", "order:{a}:lines", Text, false),
        ("order:{a}:notes", "order:{a}:lines", Text, false),
    ] {
        let [a, b] = [first, second].map(|it| format(it, &[kind]).unwrap());
        assert_eq!([a.overlaps(&b), b.overlaps(&a)], [expected; 2], "{first} {second}");
    }
}

#[test]
fn a_bad_template_names_its_problem() {
    for (template, problem) in [
        ("", "empty"),
        ("t:{a", "brace"),
        ("t:{}", "brace"),
        ("t:{a}", "exactly the key of s.t: {a}, {b}"),
        ("t:{a}:{b}:{a}", "exactly the key"),
        ("t:{a}:{c}", "exactly the key"),
        ("{a}:{b}", "must start with a text"),
        ("t:{a}{b}", "punctuation"),
        ("t:{a}:{b}x", "punctuation"),
    ] {
        let error = format(template, &[FieldType::Text; 2]).unwrap_err();
        assert!(error.contains(problem), "{template}: {error}");
    }
    assert!(Template::parse("shop_{id}").unwrap().name("s.t").is_err());
}

/// Returns few distinct pieces, so that two keys often resemble each other.
fn key() -> impl Strategy<Value = [String; 2]> {
    const LONG: &str = "0123456789012345678901234567890123456789";
    const PIECES: &[&str] = &["%", ":", "_", "-", "!", "h", "3A", "5F", "1", "é", LONG];

    let pieces = prop::collection::vec(prop::sample::select(PIECES), 0..4);
    prop::array::uniform2(pieces.prop_map(|pieces| pieces.concat()))
}

proptest! {
    #![proptest_config(highwater_testkit::config(200))]

    #[test]
    fn distinct_keys_have_distinct_ids(keys in prop::collection::btree_set(key(), 50)) {
        let word = IdFormat::plain(Alphabet::Word, 70);
        let patterns = ["t:{key}", "t{b}!{a}-", "t:{a}-{b}"]
            .map(|it| format(it, &[FieldType::Integer, FieldType::Text]).unwrap());

        for ids in patterns.iter().chain([&word, &IdFormat::plain(Alphabet::Any, 70)]) {
            let all: std::collections::BTreeSet<_> = keys.iter().map(|key| ids.id(key)).collect();
            prop_assert_eq!(all.len(), keys.len());
            prop_assert!(all.iter().all(|id| ids.matches(id)));
        }
        for id in keys.iter().map(|key| word.id(key)) {
            prop_assert!((1..=70).contains(&id.len()));
            prop_assert!(id.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_".contains(&it)));
        }
    }

    #[test]
    fn a_key_that_looks_like_a_hash_has_another_id(key in ".{0,30}") {
        let ids = IdFormat::plain(Alphabet::Any, 66);
        let id = ids.id(&[key.repeat(70)]);
        prop_assert_ne!(ids.id(&[&id]), id);
    }

    #[test]
    fn no_template_or_id_causes_a_panic(template in "(t|:|é|%|\\{|\\}|\\{a\\}){0,6}", id in "(t|:|é|%|!|3A){0,8}") {
        if let Ok(ids) = format(&template, &[FieldType::Text]) {
            prop_assert!(!ids.matches(&id) || id.starts_with(ids.prefix()));
        }
    }
}

#[test]
fn an_outline_has_the_literal_text_of_the_ids() {
    for (template, outline) in [
        ("{schema}.{table}:{key}", "s.t:{key}"),
        ("{{table}}:{id}", "{table}:{id}"),
        ("{{{table}}}:{id}", "{t}:{id}"),
    ] {
        assert_eq!(Template::parse(template).unwrap().outline("s.t"), outline);
    }
}
