//! A request for a new pipeline, and the command that corresponds to it. The only I/O is the
//! resolution of paths.

use std::collections::BTreeMap;

use highwater_api::pipelines::PipelineRequest;
use highwater_connector::{AllowedPaths, mask_url_passwords};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::{Field, Form, Kinds, TargetKind};
use highwater_pipeline_traits::login::Login;
use highwater_pipeline_traits::text::shell_word;

use crate::capture::SECRET_VARIABLE;
use crate::plan::document_webhook::DOCUMENT_WEBHOOK;
use crate::source::plan::SourceRequest;

const STREAM: &str = "stream";
const WEBHOOK: &str = "webhook";

/// The values of a webhook's mode, with their labels.
const MODES: &[(&str, &str)] = &[
    ("", "Records: the rows, each change, and every later snapshot"),
    ("events", "Events: only what the application does from now on"),
    ("copy", "Copy: keep the receiver equal to the rows"),
];

/// Returns the form of each destination that a request can name.
pub fn forms(kinds: &Kinds) -> Vec<Form> {
    let choice = Field::new(
        "A stream",
        "Applications read the changes over WebSocket, or with a Kafka client.",
    );
    let mut stream = Form::new(STREAM, choice);
    stream.passed = "The database passed the checks, and the stream's name is free.";

    let choice = Field::new(
        "A webhook",
        "Your server receives the rows, and then each change, as signed HTTP requests.",
    );
    let url = Field::new(
        "Webhook URL",
        "It must be under a URL in the server's `worker.allowed_urls`. Check sends it one test request without a row.",
    );
    let mut webhook = Form::new(WEBHOOK, choice).with_url(url, "https://HOST/PATH");
    webhook.secret = Some(Field::new(
        "Signing secret",
        "Begins with whsec_. Leave this empty to have one generated.",
    ));
    webhook.modes = MODES;
    webhook.passed = "The database passed the checks, and the receiver accepted the test request.";

    let offered = kinds.targets().filter(|kind| kind.name() != DOCUMENT_WEBHOOK);
    [stream, webhook].into_iter().chain(offered.map(TargetKind::form)).collect()
}

/// The destination after its URL has been validated.
pub(super) enum Destination {
    Stream,
    Webhook { url: String, mode: Option<&'static str> },
    Copy { login: Box<Login>, overwrite: bool },
}

/// A request whose URLs cannot reach the server's files, variables or identity.
pub struct Admitted {
    pub(super) source: SourceRequest,
    pub(super) login: Login,
    /// The name of the source's password in the login's variables.
    pub(super) password_variable: &'static str,
    pub(super) is_exact: bool,
    pub(super) destination: Destination,
    variables: BTreeMap<String, String>,
}

impl Admitted {
    /// Validates a request, and separates its secrets from its URLs.
    pub fn new(
        request: PipelineRequest,
        kinds: &Kinds,
        allowed: &AllowedPaths,
    ) -> Result<Self, CommandError> {
        let PipelineRequest {
            source,
            password,
            name,
            tables,
            exclude_columns,
            exact,
            destination,
            ..
        } = request;
        if tables.iter().chain(&exclude_columns).any(|name| name.contains(',')) {
            return Err(CommandError::usage("the name of a table or column contains a comma")
                .remedy("write * in place of the comma"));
        }

        let kind_name = destination.kind.as_deref().unwrap_or(STREAM);
        let known: Vec<_> = forms(kinds).iter().map(|form| form.name).collect();
        if !known.contains(&kind_name) {
            let what = "the destination's type is unknown";
            return Err(CommandError::unchanged(Exit::Usage, "REQUEST_INVALID", what)
                .remedy(format!("use one of {}", known.join(", "))));
        }

        let source_form = kinds.source(&source)?;
        let login = Login::source(source_form, &source, &password, allowed)?;
        let mut variables = login.variables.clone();
        let url = destination.url.trim();
        // Streams and webhooks are not among the kinds of target, so `None` is one of those two.
        let destination = match kinds.targets().find(|kind| kind.form().name == kind_name) {
            None if kind_name == STREAM => Destination::Stream,
            _ if url.is_empty() => {
                return Err(
                    CommandError::usage("the destination has no URL").remedy("enter its URL")
                );
            }
            None => {
                variables.insert(SECRET_VARIABLE.to_owned(), destination.secret.trim().to_owned());
                let mode =
                    MODES.iter().find(|(mode, _)| *mode == destination.mode).ok_or_else(|| {
                        CommandError::unchanged(
                            Exit::Usage,
                            "REQUEST_INVALID",
                            "the webhook's mode is unknown",
                        )
                        .remedy("use events or copy")
                    })?;
                let mode = Some(mode.0).filter(|mode| !mode.is_empty());
                Destination::Webhook { url: url.to_owned(), mode }
            }
            Some(kind) => {
                let form = kind.form();
                if form.is_database {
                    // Rejects a product that can only be a source, with an error that names it.
                    kinds.target(url)?;
                }
                let login = Box::new(kind.admit(&destination, allowed)?);
                variables.extend(login.variables.clone());
                Destination::Copy {
                    login,
                    overwrite: form.accepts_overwrite() && destination.overwrite,
                }
            }
        };
        variables.retain(|_, value| !value.is_empty());

        let name = Some(name).filter(|name| !name.is_empty());
        let source = SourceRequest {
            url: login.url.clone(),
            tables,
            exclude_columns,
            name,
            ..SourceRequest::default()
        };
        Ok(Self {
            source,
            login,
            password_variable: source_form.password_variable(),
            is_exact: exact,
            destination,
            variables,
        })
    }

    /// Returns the secrets, under the names of the variables from which a command takes them.
    pub(super) const fn variables(&self) -> &BTreeMap<String, String> {
        &self.variables
    }

    /// Returns the command with the same source, selection and destination, without its passwords.
    pub(super) fn command_line(&self) -> String {
        let option = |name: &str, value: &str| {
            let separator = if value.starts_with('-') { '=' } else { ' ' };
            format!(" {name}{separator}{}", shell_word(&mask_url_passwords(value)))
        };
        let SourceRequest { name, tables, exclude_columns, .. } = &self.source;
        let mut flags: String = name.iter().map(|name| option("--name", name)).collect();
        for (name, list) in [("--tables", tables), ("--exclude-columns", exclude_columns)] {
            if !list.is_empty() {
                flags.push_str(&option(name, &list.join(",")));
            }
        }

        let source = shell_word(&self.login.shown);
        match &self.destination {
            Destination::Stream => format!("highwater capture {source}{flags} --count 0"),
            Destination::Webhook { url, mode } => {
                flags.extend(mode.map(|mode| option("--webhook-mode", mode)));
                format!("highwater capture {source}{flags}{} --count 0", option("--webhook", url))
            }
            Destination::Copy { login, overwrite } => {
                if *overwrite {
                    flags.push_str(" --overwrite");
                }
                format!("highwater replicate {source} {}{flags} --detach", shell_word(&login.shown))
            }
        }
    }
}
