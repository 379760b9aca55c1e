//! Runs every case of `cases/sql_redo.jsonl`. Each has a statement and its expected parse result.

use highwater_oracle::statement::{Quoting, decode_line};
use serde_json::Value;

const CASES: &str = include_str!("cases/sql_redo.jsonl");

fn cases() -> impl Iterator<Item = (&'static str, Value)> {
    CASES.lines().map(|line| (line, serde_json::from_str(line).unwrap()))
}

fn decoded(line: &str, quoting: Quoting) -> Value {
    serde_json::from_str(&decode_line(line, quoting)).unwrap()
}

/// Returns a case's expected result as text, so that member order is compared too.
fn answer(case: &Value, read: &str) -> String {
    let mut answer = serde_json::Map::from_iter([("id".to_owned(), case["id"].clone())]);
    answer.extend(case[read].as_object().unwrap().clone());
    answer.extend(case.get("check").map(|check| ("check".to_owned(), check.clone())));
    Value::Object(answer).to_string()
}

#[test]
fn every_valid_case_parses_as_expected() {
    let mut number = 0;
    for (line, case) in cases().filter(|(_, case)| case.get("expected").is_some()) {
        number += 1;
        for quoting in [Quoting::Strict, Quoting::Relaxed] {
            assert_eq!(decode_line(line, quoting), answer(&case, "expected"), "{line}");
        }
    }
    assert_eq!(number, 116);
}

#[test]
fn every_invalid_case_has_the_expected_error_code() {
    let mut number = 0;
    for (line, case) in cases().filter(|(_, case)| case.get("expected_error").is_some()) {
        number += 1;
        let answer = decoded(line, Quoting::Strict);
        assert_eq!(answer["error"]["code"], case["expected_error"], "{line}");
        assert!(answer.get("op").is_none(), "{answer}");
        let sql = case["sql"].as_str().unwrap();
        assert!(answer["error"]["at"].as_u64().unwrap() <= sql.len() as u64, "{answer}");
    }
    assert_eq!(number, 15);
}

#[test]
fn relaxed_quoting_accepts_the_cases_with_unescaped_quotes() {
    let mut number = 0;
    for (line, case) in cases().filter(|(_, case)| case.get("relaxed_expected").is_some()) {
        number += 1;
        assert_eq!(
            decode_line(line, Quoting::Relaxed),
            answer(&case, "relaxed_expected"),
            "{line}"
        );
    }
    assert_eq!(number, 2);
}

#[test]
fn relaxed_quoting_accepts_no_other_errors() {
    // In these cases only the quoting is wrong, so relaxed parsing finds a longer literal.
    let taken = ["R178", "R179", "R194", "R196"];
    for (line, case) in cases().filter(|(_, case)| case.get("expected_error").is_some()) {
        if !taken.contains(&case["id"].as_str().unwrap()) {
            let answer = decoded(line, Quoting::Relaxed);
            assert_eq!(answer["error"]["code"], case["expected_error"], "{line}");
        }
    }
}

#[test]
fn error_messages_never_quote_the_statement() {
    for (line, case) in cases() {
        let sql = case["sql"].as_str().unwrap();
        for end in (0..sql.len()).filter(|end| sql.is_char_boundary(*end)) {
            let mut cut = case.clone();
            cut.as_object_mut().unwrap().remove("csf_parts");
            cut["sql"] = sql[..end].into();
            let answer = decoded(&cut.to_string(), Quoting::Relaxed);
            let Some(message) = answer.get("error").map(|error| error["message"].as_str()) else {
                continue;
            };
            let known = message.unwrap().strip_prefix("expected ").unwrap();
            assert!(
                known.bytes().all(|byte| byte.is_ascii_alphabetic() || b" ,_".contains(&byte)),
                "{line}"
            );
        }
    }
}
