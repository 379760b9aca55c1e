//! Detects unknown transform and predicate keys. Connect ignores them, so a misspelt option would
//! silently have no effect.

use std::collections::BTreeMap;

use highwater_config::{Problem, nearest};

use crate::catalog::transform_keys;
use crate::chain::{PREDICATES, TRANSFORMS, names};
use crate::options::Problems;
use crate::predicate::predicate_keys;

/// Options that every transform accepts in addition to those of its class.
const COMMON_TRANSFORM_OPTIONS: [&str; 4] = ["type", "predicate", "negate", "plugin.version"];
const COMMON_PREDICATE_OPTIONS: [&str; 2] = ["type", "plugin.version"];

/// Returns a problem for each unknown key under `transforms.` and `predicates.`.
pub(crate) fn stray_keys(config: &BTreeMap<String, String>) -> Problems {
    let option_of_transform = |class: &str| {
        let class_options = transform_keys(class)?.into_iter().map(|key| key.name);
        Some(COMMON_TRANSFORM_OPTIONS.into_iter().chain(class_options).collect())
    };
    let option_of_predicate = |class: &str| {
        let class_options = predicate_keys(class)?.into_iter().map(|key| key.name);
        Some(COMMON_PREDICATE_OPTIONS.into_iter().chain(class_options).collect())
    };
    let mut problems = check_list(config, TRANSFORMS, &option_of_transform);
    problems.extend(check_list(config, PREDICATES, &option_of_predicate));
    problems
}

/// A lookup of a class's options. It returns `None` for an unknown class, which is reported
/// separately.
type Options<'a> = &'a dyn Fn(&str) -> Option<Vec<&'static str>>;

fn check_list(config: &BTreeMap<String, String>, list: &str, options: Options<'_>) -> Problems {
    let (names, _) = names(config, list);
    let prefix = format!("{list}.");
    let keys = config.range(prefix.clone()..).map(|(key, _)| key);
    let keys = keys.map_while(|key| Some((key, key.strip_prefix(&prefix)?)));
    keys.filter_map(|(key, rest)| {
        let message = match split(rest, &names) {
            None => unlisted_name_message(rest, list, &names),
            Some((name, option)) => {
                let class =
                    config.get(&format!("{prefix}{name}.type")).map_or("", |class| class.trim());
                unknown_option_message(option, &format!("{prefix}{name}."), &options(class)?)?
            }
        };
        Some(Problem::new(key, message))
    })
    .collect()
}

/// Splits a key into a transform or predicate name and an option. Names may contain dots, so the
/// longest matching name wins.
fn split<'a>(rest: &'a str, names: &'a [String]) -> Option<(&'a str, &'a str)> {
    let part = |name: &'a String| {
        Some((name.as_str(), rest.strip_prefix(name.as_str())?.strip_prefix('.')?))
    };
    names.iter().filter_map(part).max_by_key(|(name, _)| name.len())
}

fn unlisted_name_message(rest: &str, list: &str, names: &[String]) -> String {
    let written = rest.split('.').next().unwrap_or_default();
    match nearest(written, names.iter().map(String::as_str)) {
        Some(suggestion) => {
            format!(
                "belongs to {written:?}, which is not listed in {list}; did you mean {suggestion}?"
            )
        }
        None => format!("belongs to {written:?}, which is not listed in {list}"),
    }
}

fn unknown_option_message(option: &str, prefix: &str, known: &[&str]) -> Option<String> {
    if known.contains(&option) {
        return None;
    }
    Some(match nearest(option, known.iter().copied()) {
        Some(suggestion) => format!("is not a known option; did you mean {prefix}{suggestion}?"),
        None => format!("is not a known option; valid options are {}", known.join(", ")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stray(pairs: &[(&str, &str)]) -> Vec<String> {
        let hoist = [
            ("transforms", "w, w.x, route"),
            ("transforms.w.type", "HoistField$Value"),
            ("transforms.w.field", "line"),
            ("transforms.w.predicate", "p"),
            ("transforms.w.negate", "true"),
            ("transforms.w.x.type", "RegexRouter"),
            ("transforms.w.x.regex", "a"),
            ("transforms.w.x.plugin.version", ""),
            ("predicates", "p"),
            ("predicates.p.type", "TopicNameMatches"),
            ("predicates.p.pattern", "a"),
        ];
        let all = hoist.iter().chain(pairs);
        let config = all.map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        stray_keys(&config)
            .iter()
            .map(|problem| format!("{} {}", problem.key, problem.message))
            .collect()
    }

    #[test]
    fn known_keys_are_accepted() {
        assert_eq!(stray(&[]), [""; 0]);
        // An unknown class is reported separately.
        assert_eq!(stray(&[("transforms.w.type", "Nope"), ("transforms.w.any", "1")]), [""; 0]);
    }

    #[test]
    fn misspelt_key_is_rejected_with_a_suggestion() {
        for (key, said) in [
            ("transforms.w.negat", "is not a known option; did you mean transforms.w.negate?"),
            (
                "transforms.w.x.replacment",
                "is not a known option; did you mean transforms.w.x.replacement?",
            ),
            (
                "transforms.rout.regex",
                "belongs to \"rout\", which is not listed in transforms; did you mean route?",
            ),
            ("transforms.ww.field", "belongs to \"ww\", which is not listed in transforms"),
            ("transforms.other.type", "belongs to \"other\", which is not listed in transforms"),
            ("predicates.p.patern", "is not a known option; did you mean predicates.p.pattern?"),
            (
                "predicates.p.negate",
                "is not a known option; valid options are type, plugin.version, pattern",
            ),
            ("predicates.q.type", "belongs to \"q\", which is not listed in predicates"),
        ] {
            assert_eq!(stray(&[(key, "1")]), [format!("{key} {said}")]);
        }
    }
}
