//! Checks that the argument parser accepts every `highwater` command in the Markdown documentation.
//! No command is run.
//!
//! A command in a shell code block must be complete. In other text, a command may omit required
//! arguments if it consists only of subcommands, flags and placeholders.
//!
//! A placeholder stands for any one value. It is a word in capitals, a shell variable, or a word
//! with an ellipsis.

use std::path::{Path, PathBuf};

use clap::error::{ContextKind, ErrorKind};
use clap::{Arg, Command, CommandFactory as _, value_parser};

use crate::cli::args::Cli;

/// Words that can precede a program's name in a shell command.
const PREFIXES: &[&str] =
    &["$", "!", "do", "else", "env", "exec", "if", "sudo", "then", "time", "until", "while"];

/// One `highwater` command line found in a documentation page.
struct Example {
    words: Vec<String>,
    in_shell_block: bool,
}

/// Splits a line into its simple commands, without quotes, redirections and comments.
fn simple_commands(line: &str) -> Vec<Vec<String>> {
    let mut commands = Vec::new();
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quote = None;
    let mut is_redirected = false;
    for letter in line.chars().chain([' ']) {
        match (quote, letter) {
            (Some(open), _) if letter == open => quote = None,
            (None, '\'' | '"') => {
                quote = Some(letter);
                word.get_or_insert_default();
            }
            (None, '#') if word.is_none() => break,
            (None, ' ' | '<' | '>' | '|' | ';' | '&' | '(' | ')') => {
                let is_descriptor = letter == '>' && matches!(word.as_deref(), Some("1" | "2"));
                if let Some(word) = word.take() {
                    if !is_redirected && !is_descriptor {
                        words.push(word);
                    }
                    is_redirected = false;
                }
                if matches!(letter, '<' | '>') {
                    is_redirected = true;
                } else if letter != ' ' {
                    is_redirected = false;
                    commands.push(std::mem::take(&mut words));
                }
            }
            _ => word.get_or_insert_default().push(letter),
        }
    }

    // A quote that continues on the next line still counts as one value.
    words.extend(word);
    commands.push(words);
    commands
}

/// Returns the calls of `highwater` in a line of shell.
fn calls(line: &str, in_shell_block: bool) -> Vec<Example> {
    let is_prefix = |word: &String| PREFIXES.contains(&word.as_str()) || word.contains('=');
    let mut examples = Vec::new();
    for command in simple_commands(line) {
        let mut words: Vec<String> = command.into_iter().skip_while(is_prefix).collect();
        if words.len() > 2 && words[0] == "-u" {
            words.drain(..2); // sudo -u USER
        }
        let is_version = words.get(1).is_some_and(|word| word.starts_with(char::is_numeric));
        if words.len() > 1 && words[0] == "highwater" && !is_version {
            examples.push(Example { words, in_shell_block });
        }
    }
    examples
}

/// Returns the calls in a page's code blocks and inline code.
fn examples(page: &str) -> Vec<Example> {
    let mut found = Vec::new();
    let mut prose = String::new();
    let mut language: Option<&str> = None;
    let page = page.replace("\\\n", " ");
    for line in page.lines().map(str::trim) {
        if let Some(name) = line.strip_prefix("```") {
            language = if language.is_none() { Some(name) } else { None };
            continue;
        }
        match language {
            None => prose.extend([line, "\n"]),
            Some("sh" | "bash" | "shell") => found.extend(calls(line, true)),
            Some("console") if line.starts_with("$ ") => found.extend(calls(line, true)),
            // Printed output separates a command from its label or description by several spaces.
            Some(_) => found.extend(line.split("  ").flat_map(|column| calls(column, false))),
        }
    }

    for paragraph in prose.split("\n\n") {
        for code in paragraph.split('`').skip(1).step_by(2) {
            // Brackets mark an optional argument.
            found.extend(calls(&code.replace('\n', " ").replace(['[', ']'], ""), false));
        }
    }
    found
}

fn is_placeholder(word: &str) -> bool {
    word.contains(['$', '…'])
        || (word.contains(char::is_uppercase) && !word.contains(char::is_lowercase))
}

/// Returns a copy of the argument parser that ignores environment variables. If `any_value` is
/// true, the copy does not validate argument values.
fn parser(command: Command, any_value: bool) -> Command {
    let names: Vec<String> =
        command.get_subcommands().map(|child| child.get_name().to_owned()).collect();
    let command = command.mut_args(|arg: Arg| {
        let arg = arg.env(None::<&'static str>);
        if any_value && arg.get_action().takes_values() {
            arg.value_parser(value_parser!(String))
        } else {
            arg
        }
    });
    names.iter().fold(command, |command, name| {
        command.mut_subcommand(name, |child| parser(child, any_value))
    })
}

/// Checks example commands with two argument parsers. One checks only the command's structure, and
/// the other also checks the values.
///
/// Both are needed because a parser stops at the first placeholder that is not a valid value.
struct Checker {
    structure: Command,
    values: Command,
}

impl Checker {
    fn new() -> Self {
        Self { structure: parser(Cli::command(), true), values: parser(Cli::command(), false) }
    }

    fn is_mention(&self, example: &Example) -> bool {
        let mut command = &self.values;
        let mut words = example.words.iter().skip(1).peekable();
        while let Some(child) = words.peek().and_then(|word| command.find_subcommand(word.as_str()))
        {
            command = child;
            words.next();
        }
        !example.in_shell_block && words.all(|word| word.starts_with('-') || is_placeholder(word))
    }

    /// Returns the parser's message if the command line would reject the example.
    fn problem(&mut self, example: &Example) -> Option<String> {
        let is_mention = self.is_mention(example);
        let words = example.words.iter().filter(|word| word.as_str() != "…");
        let is_partial = is_mention || example.words.iter().any(|word| word == "…");
        [&mut self.structure, &mut self.values].into_iter().find_map(|parser| {
            let error = parser.try_get_matches_from_mut(words.clone()).err()?;
            let context = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
            let is_accepted = match error.kind() {
                ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => true,
                ErrorKind::MissingRequiredArgument
                | ErrorKind::MissingSubcommand
                | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => is_partial,
                ErrorKind::InvalidValue | ErrorKind::ValueValidation => {
                    let value = context(ContextKind::InvalidValue);
                    is_placeholder(&value) || (value.is_empty() && is_partial)
                }
                ErrorKind::InvalidSubcommand => {
                    let name = context(ContextKind::InvalidSubcommand);
                    name == "COMMAND" || name.ends_with('…')
                }
                _ => false,
            };
            let message = error.to_string();
            let message = message.split("\n\n").next().unwrap_or_default().replace('\n', " ");
            (!is_accepted).then(|| format!("{}: {message}", example.words.join(" ")))
        })
    }
}

/// Returns the Markdown files in a folder, down to `depth` levels of subfolders.
fn pages(folder: &Path, depth: usize) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).expect("the folder exists") {
        let path = entry.expect("the entry is readable").path();
        if path.is_dir() && depth > 0 {
            found.extend(pages(&path, depth - 1));
        } else if path.extension().is_some_and(|extension| extension == "md") {
            found.push(path);
        }
    }
    found
}

#[test]
fn the_command_line_accepts_every_documented_command() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let paths = [pages(&root, 0), pages(&root.join("docs"), 9), pages(&root.join("clients"), 1)];
    let mut checker = Checker::new();
    let mut count = 0;
    let mut problems = Vec::new();
    for path in paths.concat() {
        let name = path.strip_prefix(&root).expect("the page is in the repository").display();
        for example in examples(&std::fs::read_to_string(&path).expect("the page is readable")) {
            count += 1;
            problems.extend(checker.problem(&example).map(|problem| format!("{name}: {problem}")));
        }
    }
    println!("{count} commands checked");
    assert!(problems.is_empty(), "{}", problems.join("\n"));
    assert!(count > 500, "only {count} commands were found");
}

#[test]
fn mistakes_are_reported() {
    let mut checker = Checker::new();
    for page in [
        "Run `highwater connector create hook.json`.",
        "Run `highwater connector\ncreate hook --file hook.json`.",
        "`highwater connector show NAME NAME`",
        "`highwater connector update shop`",
        "`highwater connector remove NAME`",
        "`highwater status --output yaml`",
        "`highwater topic create NAME --partitions N --no-such-flag`",
        "```sh\nhighwater connector show\n```",
        "1. Step\n   ```sh\n   A=1 highwater status \\\n     --no-such-flag\n   ```",
        "```sh\nuntil true | highwater status extra 2> /dev/null; do sleep 1; done\n```",
        "```sh\nsudo -u highwater highwater status extra\n```",
        "```sh\nstate=$(highwater status extra)\n```",
        "```console\n$ highwater status extra\n```",
        "```text\nNext  highwater status extra\n```",
    ] {
        let found = examples(page);
        assert_eq!(found.len(), 1, "{page}");
        assert!(checker.problem(&found[0]).is_some(), "{page}");
    }
}

#[test]
fn mentions_placeholders_and_shell_syntax_are_accepted() {
    let mut checker = Checker::new();
    for page in [
        "`highwater connector`",
        "`highwater connector create --file`",
        "`highwater COMMAND --help`",
        "`highwater status [--watch]`",
        "```sh\nhighwater topic create NAME --partitions N\n```",
        "```sh\nhighwater connector show \"it's; here\" > log 2>&1 &  # a comment\n```",
        "```sh\nsource <(highwater completions bash)\n```",
    ] {
        let found = examples(page);
        assert_eq!(found.len(), 1, "{page}");
        assert_eq!(checker.problem(&found[0]), None, "{page}");
    }
}
