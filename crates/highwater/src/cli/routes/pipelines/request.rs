//! A request for a pipeline, and the command line that it stands for.

use std::collections::BTreeMap;

use clap::Parser as _;
use highwater_connector::mask_url_passwords;
use serde::Deserialize;

use super::logins::Login;
use crate::cli::args::Cli;
use crate::cli::capture::webhook::SECRET_VARIABLE;
use crate::cli::lake::{LakeTarget, is_iceberg};
use crate::error::CliError;
use crate::output::shell_word;
use crate::server::{CommandHost, Plugins};

/// The body of a request. It has no `Debug`, because it holds passwords.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct PipelineRequest {
    /// The source's URL.
    source: String,
    /// The source's password, if its URL has none.
    password: String,
    /// The value of `--name`. Empty: the first free name that begins with the database's.
    pub(super) name: String,
    pub(super) tables: Vec<String>,
    pub(super) exclude_columns: Vec<String>,
    /// Whether each table and column must select exactly one entry of the source's list.
    pub(super) exact: bool,
    destination: Destination,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Destination {
    #[serde(rename = "type")]
    kind: Kind,
    url: String,
    /// A database's password, or a webhook's signing secret.
    secret: String,
    overwrite: bool,
    /// An Iceberg target's secrets, under the names of the command's environment variables.
    variables: BTreeMap<String, String>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    #[default]
    Stream,
    Webhook,
    Database,
    Iceberg,
}

/// The destination after its URL has been validated.
enum Target {
    Stream,
    Webhook(String),
    Database(Box<Login>),
    Iceberg(String),
}

/// A command, with the environment that supplies its secrets.
pub(super) struct Invocation {
    pub(super) request: PipelineRequest,
    pub(super) source: Login,
    target: Target,
    pub(super) variables: BTreeMap<String, String>,
    pub(super) plugins: Plugins,
}

/// An option of the command line. A switch has no value.
struct Flag {
    name: &'static str,
    value: Option<String>,
}

impl Invocation {
    pub(super) fn new(request: PipelineRequest, host: &CommandHost) -> Result<Self, CliError> {
        let mut names = request.tables.iter().chain(&request.exclude_columns);
        if names.any(|name| name.contains(',')) {
            return Err(CliError::usage("the name of a table or column contains a comma")
                .remedy("write * in place of the comma"));
        }
        let source = Login::source(&request.source, &request.password, host)?;
        let mut variables = BTreeMap::from([source.variable()]);
        let Destination { kind, url, secret, .. } = &request.destination;
        let url = url.trim();
        let target = match kind {
            Kind::Stream => Target::Stream,
            _ if url.is_empty() => {
                return Err(CliError::usage("the destination has no URL").remedy("enter its URL"));
            }
            Kind::Webhook => {
                variables.insert(SECRET_VARIABLE.to_owned(), secret.trim().to_owned());
                Target::Webhook(url.to_owned())
            }
            Kind::Database => {
                let login = Login::target(url, secret, &host.allowed_paths)?;
                variables.extend([login.variable()]);
                Target::Database(Box::new(login))
            }
            Kind::Iceberg => {
                let url = if is_iceberg(url) { url.to_owned() } else { format!("iceberg:{url}") };
                let lake = LakeTarget::parse(&url)?;
                // Only this target's own variables are taken, and never one such as HOME.
                for setting in lake.iter().flat_map(|lake| lake.url.environment()) {
                    let value = request.destination.variables.get(setting.variable).cloned();
                    variables.extend(value.map(|value| (setting.variable.to_owned(), value)));
                }
                Target::Iceberg(lake.map_or(url, |lake| lake.text))
            }
        };
        variables.retain(|_, value| !value.is_empty());
        Ok(Self { request, source, target, variables, plugins: host.plugins })
    }

    /// Reports the parts of the database URLs that are ignored.
    pub(super) fn print_warnings(&self) {
        self.source.print_warnings();
        if let Target::Database(login) = &self.target {
            login.print_warnings();
        }
    }

    /// Returns the names of the environment variables in which the command expects its secrets.
    pub(super) fn secret_names(&self) -> Vec<&str> {
        self.variables.keys().map(String::as_str).collect()
    }

    /// Returns the subcommand and its URLs, given the text for the source.
    fn head<'a>(&'a self, source: &'a str) -> (&'static str, Vec<&'a str>) {
        match &self.target {
            Target::Stream | Target::Webhook(_) => ("capture", vec![source]),
            Target::Database(login) => ("replicate", vec![source, &login.url]),
            Target::Iceberg(url) => ("replicate", vec![source, url]),
        }
    }

    fn flags(&self) -> Vec<Flag> {
        let PipelineRequest { name, tables, exclude_columns, destination, .. } = &self.request;
        let option = |name, value: String| Flag { name, value: Some(value) };
        let switch = |name| Flag { name, value: None };
        let mut flags = vec![option("--name", name.clone())];
        for (name, list) in [("--tables", tables), ("--exclude-columns", exclude_columns)] {
            flags.extend((!list.is_empty()).then(|| option(name, list.join(","))));
        }
        match &self.target {
            Target::Webhook(url) => flags.push(option("--webhook", url.clone())),
            Target::Database(_) if destination.overwrite => flags.push(switch("--overwrite")),
            _ => {}
        }
        flags.push(match self.target {
            Target::Stream | Target::Webhook(_) => option("--count", "0".to_owned()),
            Target::Database(_) | Target::Iceberg(_) => switch("--detach"),
        });
        flags
    }

    /// Returns the command for a shell, without its passwords.
    pub(super) fn command_line(&self) -> String {
        let (command, urls) = self.head(&self.source.shown);
        let urls = urls.into_iter().map(shell_word);
        let flags = self.flags().into_iter().map(|Flag { name, value }| match value {
            None => name.to_owned(),
            Some(value) => {
                let separator = if value.starts_with('-') { '=' } else { ' ' };
                format!("{name}{separator}{}", shell_word(&mask_url_passwords(&value)))
            }
        });
        format!("highwater {command} {}", urls.chain(flags).collect::<Vec<_>>().join(" "))
    }

    /// Parses the command. No value of the request can become an option.
    pub(super) fn parse(&self) -> Result<Cli, CliError> {
        let (command, urls) = self.head(&self.source.url);
        let mut words = vec!["highwater".to_owned(), command.to_owned()];
        words.extend(self.flags().into_iter().map(|Flag { name, value }| {
            value.map_or_else(|| name.to_owned(), |value| format!("{name}={value}"))
        }));
        words.extend(["--"].into_iter().chain(urls).map(str::to_owned));
        // The parser's full message can quote a URL.
        Cli::try_parse_from(words)
            .map_err(|error| CliError::usage(format!("the command is invalid: {}", error.kind())))
    }
}
