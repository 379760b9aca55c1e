//! Generates the command-line reference from the `--help` output of each command.

use std::collections::HashMap;
use std::path::Path;

use clap::{Command, CommandFactory as _};

use super::reference::holds;
use crate::cli::args::Cli;

const HEAD: &str = "\
# Command line

This page lists the `--help` output of every command. A command also accepts the options of the commands that it belongs
to, such as `--url` and `--output`. Errors are written to standard error in the form that [Error codes](errors.md)
describes, or as JSON with `--output json`. An argument without a description, such as `<NAME>`, names the connector,
stream, topic or user that the command works on.

";

/// Maximum length, in words, of a help text that the command-line reference prints more than once.
/// A longer text is printed once and then referred to.
const MAX_REPEATED_WORDS: usize = 4;

/// Argument descriptions that the command-line reference omits, because they add nothing to the
/// usage line.
const OBVIOUS: [&str; 4] =
    ["The connector name", "The stream name", "The topic name", "The user name"];

/// The line break and indentation that precede an option's description in `--help` output.
const INDENT: &str = "\n          ";

/// The command-line reference page while it is being generated.
struct Reference {
    text: String,
    /// The first command that printed each help paragraph, keyed by the option and its description.
    first_use: HashMap<String, String>,
}

impl Reference {
    /// Appends the sections of a command and its subcommands.
    fn add(&mut self, command: &Command, name: &str) {
        let shown = command.clone().bin_name(name).disable_help_subcommand(true);
        // The page must not depend on the environment of the test.
        let mut shown = shown.disable_help_flag(true).mut_args(|arg| arg.hide_env_values(true));
        let help = shown.render_long_help().to_string();
        let help = help.lines().map(str::trim_end).collect::<Vec<_>>().join("\n");
        let mut paragraphs = Vec::new();
        for paragraph in without_obvious_arguments(&help).split("\n\n") {
            // Subcommands have their own sections. The top-level list stays, as an overview.
            if name == "highwater" || !paragraph.starts_with("Commands:") {
                paragraphs.push(self.abbreviate(paragraph, name));
            }
        }

        paragraphs.dedup();
        let help = paragraphs.join("\n\n");
        self.text.push_str(&format!("## {name}\n\n```text\n{}\n```\n\n", help.trim_end()));
        for child in command.get_subcommands().filter(|child| child.get_name() != "help") {
            self.add(child, &format!("{name} {}", child.get_name()));
        }
    }

    /// Replaces a long help paragraph with a pointer to the earlier command that has the same
    /// paragraph.
    fn abbreviate(&mut self, paragraph: &str, command: &str) -> String {
        let (head, description) = paragraph.split_once(INDENT).unwrap_or(("", paragraph));
        let option = head.lines().last().unwrap_or_default().trim();
        let first = self.first_use.entry(format!("{option} {description}"));
        let first = first.or_insert_with(|| command.to_owned());
        if first.as_str() == command || description.split_whitespace().count() <= MAX_REPEATED_WORDS
        {
            paragraph.to_owned()
        } else if option.starts_with(['-', '<', '[']) {
            format!("{head}{INDENT}See {first}")
        } else if head.is_empty() && !paragraph.starts_with(' ') {
            format!("See also the notes of {first}")
        } else {
            paragraph.to_owned()
        }
    }
}

/// Removes the first argument from a help text if its description is in [`OBVIOUS`]. Also removes
/// the `Arguments:` heading if no argument remains.
fn without_obvious_arguments(help: &str) -> String {
    let Some((before, arguments)) = help.split_once("\n\nArguments:\n") else {
        return help.to_owned();
    };
    let (first, rest) = arguments.split_once("\n\n").unwrap_or((arguments, ""));
    if !first.split_once(INDENT).is_some_and(|(_, description)| OBVIOUS.contains(&description)) {
        return help.to_owned();
    }
    let heading = if rest.starts_with(' ') { "Arguments:\n" } else { "" };
    format!("{before}\n\n{heading}{rest}")
}

#[test]
fn command_reference_matches_help_output() {
    let mut page = Reference { text: HEAD.to_owned(), first_use: HashMap::new() };
    page.add(&Cli::command(), "highwater");
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/command-line.md");
    holds(&path, &format!("{}\n", page.text.trim_end()));
}
