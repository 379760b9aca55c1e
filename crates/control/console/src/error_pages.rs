//! The documentation's page of each error code, built into the binary.

use highwater_connector::nearest;
use highwater_pipeline_traits::error::{CommandError, Exit};
use include_dir::{Dir, include_dir};

static PAGES: Dir<'_> = include_dir!("$CARGO_MANIFEST_DIR/../../../docs/reference/errors");

/// Returns every code with its page, in Markdown.
pub(crate) fn all() -> impl Iterator<Item = (&'static str, &'static str)> {
    PAGES.files().filter_map(|it| Some((it.path().file_stem()?.to_str()?, it.contents_utf8()?)))
}

/// Looks up a code case-insensitively, and returns its canonical spelling and its page. No two
/// codes differ only in case.
pub fn find(code: &str) -> Result<(&'static str, &'static str), CommandError> {
    all().find(|(name, _)| name.eq_ignore_ascii_case(code)).ok_or_else(|| unknown(code))
}

fn unknown(code: &str) -> CommandError {
    let what = format!("{code:?} is not an error code in this release");
    let failure = CommandError::unchanged(Exit::NotFound, "CODE_UNKNOWN", what);
    match nearest(code, all().map(|(name, _)| name)) {
        Some(meant) => failure.remedy(format!("highwater explain {meant}")),
        None => failure.remedy(
            "pass the code that follows `error` in a command's output, such as UNREACHABLE",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn code_lookup_ignores_case() {
        for code in ["UNREACHABLE", "unreachable", "trail_missing"] {
            let (name, page) = find(code).unwrap();
            assert!(page.starts_with(&format!("# {name}")), "{page}");
        }
    }

    #[test]
    fn unknown_code_suggests_the_nearest_one() {
        let failure = unknown("UNREACHBLE");
        assert_eq!(
            (failure.exit, failure.remedy.as_str()),
            (Exit::NotFound, "highwater explain UNREACHABLE")
        );
    }
}
