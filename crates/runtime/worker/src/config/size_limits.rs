//! Limits on the size of records, of a configuration, and of the list of its problems.

use highwater_connector::{Problem, patterns};
use regex::RegexBuilder;

use super::keys::MAX_RECORD;
use crate::plugins::Properties;

/// The largest request that the embedded log accepts, and the largest response that the client reads.
pub(crate) const MAX_REQUEST_BYTES: usize = 100 << 20;

/// Size of the largest record that fits into a request of [`MAX_REQUEST_BYTES`], with room for a
/// dead letter's headers.
pub(crate) const MAX_RECORD_BYTES: usize = MAX_REQUEST_BYTES - (128 << 10);

const MAX_KEYS: usize = 10_000;

/// Number of patterns above which a pattern list is checked for syntax errors before it is
/// compiled.
const LONG_LIST: usize = 1000;

/// Maximum number of configuration errors that a response lists.
const MAX_PROBLEMS: usize = 100;

/// Maximum number of characters of a configuration key that a validation error shows.
const KEY_CHARS: usize = 300;
const MESSAGE_CHARS: usize = 4000;

/// Rejects a submitted configuration that has too many keys to be examined quickly.
pub(crate) fn check_key_count(properties: &Properties) -> Result<(), Vec<Problem>> {
    if properties.len() <= MAX_KEYS {
        return Ok(());
    }
    let message = format!("has {} keys; the limit is {MAX_KEYS}", properties.len());
    Err(vec![Problem::new("configuration:", message)])
}

/// Checks the syntax of long lists of regular expressions before the connector compiles them.
/// Parsing finds an invalid pattern much faster than compiling does.
pub(crate) fn check_long_lists(properties: &Properties) -> Result<(), Vec<Problem>> {
    let is_invalid = |pattern: &String| {
        // With this limit, the builder stops after parsing.
        let built = RegexBuilder::new(pattern).size_limit(0).build();
        matches!(built, Err(regex::Error::Syntax(_))) && !pattern.contains("${")
    };
    let is_list = |key: &str| key.ends_with(".include.list") || key.ends_with(".exclude.list");
    for (key, value) in properties.iter().filter(|(key, _)| is_list(key)) {
        let list = patterns(value);
        if list.len() > LONG_LIST
            && let Some(index) = list.iter().position(is_invalid)
        {
            let message = format!("has an invalid regular expression at position {}", index + 1);
            return Err(vec![Problem::new(key, message)]);
        }
    }
    Ok(())
}

/// Rejects a newly submitted record size limit above [`MAX_REQUEST_BYTES`].
///
/// A limit that is unchanged from the `stored` configuration is accepted, and is lowered when it is
/// used. The connector can therefore still start and be updated.
pub(crate) fn check_record_limits(
    properties: &Properties,
    stored: Option<&Properties>,
) -> Result<(), Vec<Problem>> {
    let is_limit = |key: &str| {
        key == MAX_RECORD
            || key.starts_with("topic.creation.") && key.ends_with(".max.message.bytes")
    };
    let message = format!(
        "must be at most {MAX_REQUEST_BYTES}, the largest request that the log accepts; to get past a \
         larger row, exclude its large column or skip the row"
    );
    let problems: Vec<_> = properties
        .iter()
        .filter(|(key, value)| is_limit(key) && exceeds_request(value))
        .filter(|(key, value)| stored.and_then(|stored| stored.get(*key)) != Some(value))
        .map(|(key, _)| Problem::new(key, &message))
        .collect();
    if problems.is_empty() { Ok(()) } else { Err(problems) }
}

/// Returns true if `value` is a number above [`MAX_REQUEST_BYTES`].
pub(crate) fn exceeds_request(value: &str) -> bool {
    value.trim().parse::<usize>().is_ok_and(|bytes| bytes > MAX_REQUEST_BYTES)
}

/// Shortens a list of problems, so that the response stays small for any input.
pub(crate) fn abridged(mut problems: Vec<Problem>) -> Vec<Problem> {
    let omitted = problems.len().saturating_sub(MAX_PROBLEMS);
    problems.truncate(MAX_PROBLEMS);
    for Problem { key, message } in &mut problems {
        shorten(key, KEY_CHARS);
        shorten(message, MESSAGE_CHARS);
    }
    let more = || Problem::new("configuration:", format!("has {omitted} more errors"));
    problems.extend((omitted > 0).then(more));
    problems
}

fn shorten(text: &mut String, chars: usize) {
    if let Some((end, _)) = text.char_indices().nth(chars) {
        text.truncate(end);
        text.push('…');
    }
}
