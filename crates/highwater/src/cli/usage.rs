//! Reports command-line parsing errors in the same format as all other errors.

use std::process::ExitCode;

use clap::error::ErrorKind;
use highwater_connector::{mask_connection_string, nearest};
use highwater_pipeline_traits::error::CommandError;

use crate::output::Output;

/// Prints clap's output: help and version unchanged, and a parsing error in Highwater's error
/// format.
pub(crate) fn report(error: &clap::Error) -> ExitCode {
    let arguments: Vec<String> = std::env::args().collect();
    let output = output(&arguments);
    let shows_help = error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand;
    if !error.use_stderr() || (shows_help && output == Output::Text) {
        // A closed output can be ignored here.
        let _ = error.print();
        return ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2));
    }
    crate::output::error(&failure(&error.render().to_string(), &arguments), output)
}

/// Detects the requested output format from the raw arguments, which clap could not parse.
fn output(arguments: &[String]) -> Output {
    let pairs = arguments.iter().zip(arguments.iter().skip(1));
    let json = arguments.iter().any(|argument| argument == "--output=json")
        || pairs.into_iter().any(|(flag, value)| flag == "--output" && value == "json");
    if json { Output::Json } else { Output::Text }
}

/// Converts clap's error text into a usage error whose remedy is to run `--help`.
///
/// The remedy names the subcommand from clap's usage line. Without a usage line, it names the
/// subcommand from `arguments`.
fn failure(text: &str, arguments: &[String]) -> CommandError {
    // An argument that is one connection string may have a password with spaces.
    let masked = |text: String, argument: &String| match argument.is_empty() {
        true => text,
        false => text.replace(argument, &mask_connection_string(argument)),
    };
    let text = &arguments.iter().fold(text.to_owned(), masked);

    let words = arguments.iter().skip(1).map(String::as_str);
    let command_line = [&["highwater"][..], &words.collect::<Vec<_>>()].concat().join(" ");
    let (what, usage) = text.split_once("Usage: ").unwrap_or((text, &command_line));
    let lines = what.trim_start_matches("error: ").lines().map(str::trim);
    let what: Vec<&str> = lines
        .filter(|line| !line.is_empty() && !line.starts_with("For more information"))
        .filter(|line| !is_misleading(line, what))
        .collect();

    let is_command = |word: &&str| {
        !word.starts_with('-') && word.chars().all(|it| it.is_ascii_lowercase() || it == '-')
    };
    let command: Vec<&str> = usage.split_whitespace().take_while(is_command).collect();
    CommandError::usage(joined(&what)).remedy(format!("{} --help", command.join(" ")))
}

/// Returns true if `line` is a clap suggestion for a word that looks similar but means something
/// else, such as `set` for `reset`.
fn is_misleading(line: &str, message: &str) -> bool {
    // clap quotes words with `'`. The first one in the message is the word that the user typed.
    let quoted =
        |text| str::split(text, '\'').skip(1).step_by(2).map(|it| it.trim_start_matches('-'));
    let typed = quoted(message).next().unwrap_or_default();
    let is_abbreviation = quoted(line).any(|word| word.starts_with(typed));
    let is_tip = line.starts_with("tip:") && line.contains("similar");
    is_tip && !is_abbreviation && nearest(typed, quoted(line)).is_none()
}

/// Joins lines with semicolons, or with a space after a line that ends in a colon.
fn joined(lines: &[&str]) -> String {
    let mut text = String::new();
    for line in lines {
        let separator = match text.chars().last() {
            None => "",
            Some(':') => " ",
            Some(_) => "; ",
        };
        text.push_str(separator);
        text.push_str(line);
    }
    text
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::cli::args::Cli;

    fn refused(arguments: &[&str]) -> CommandError {
        let error = Cli::try_parse_from(arguments).unwrap_err();
        let arguments: Vec<String> = arguments.iter().map(|word| (*word).to_owned()).collect();
        failure(&error.render().to_string(), &arguments)
    }

    #[test]
    fn misspelled_subcommand_suggests_the_nearest_one_and_help() {
        let failure = refused(&["highwater", "connector", "lst"]);
        assert!(
            failure.what.contains("'lst'") && failure.what.contains("'list'"),
            "{}",
            failure.what
        );
        assert_eq!(failure.remedy, "highwater connector --help");
    }

    #[test]
    fn a_command_that_does_something_else_is_not_suggested() {
        assert!(!refused(&["highwater", "offsets", "reset"]).what.contains("'set'"));
        assert!(!refused(&["highwater", "topic", "describe"]).what.contains("'delete'"));
    }

    #[test]
    fn a_password_in_a_url_is_not_echoed() {
        let url = "postgres://app:s3cret@db/shop";
        for command in [&["highwater", url][..], &["highwater", "capture", url, "--count", "x"]] {
            assert!(!refused(command).text().contains("s3cret"));
        }
        for extra in ["password=s3cret", "host=db password = 'a s3cret'", "mysql://u:a s3cret@db"] {
            assert!(!refused(&["highwater", "capture", url, extra]).text().contains("s3cret"));
        }
    }

    #[test]
    fn missing_argument_is_named() {
        let failure = refused(&["highwater", "connector", "show"]);
        assert_eq!(failure.what, "the following required arguments were not provided: <NAME>");
        assert_eq!(failure.remedy, "highwater connector show --help");
    }

    #[test]
    fn invalid_value_points_to_the_help_of_its_command() {
        let failure = refused(&["/bin/highwater", "user", "add", "--role", "king", "ann"]);
        assert!(failure.what.ends_with("[possible values: view, operate, admin]"));
        assert_eq!(failure.remedy, "highwater user add --help");
    }

    #[test]
    fn both_forms_of_output_json_are_recognized() {
        let asked = |words: &[&str]| {
            output(&words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>())
        };
        assert!(asked(&["highwater", "--output", "json", "x"]) == Output::Json);
        assert!(asked(&["highwater", "x", "--output=json"]) == Output::Json);
        assert!(asked(&["highwater", "x", "json"]) == Output::Text);
    }
}
