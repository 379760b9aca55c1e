//! Finds the two databases of `highwater pipeline cutover`, and their passwords.

use highwater_api::cutover::CutoverStage;
use highwater_api::lifecycle::{PartStatus, PipelineList, PipelineStatus};
use highwater_pipeline_traits::endpoint::Endpoint;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::refused;
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::server::{Server, fetch};
use highwater_pipeline_traits::text::{safe, segment, shell_word};

use super::CutoverOptions;
use crate::file::{PartSpec, PipelineSpec};
use crate::model::{PIPELINES, listed, route};
use crate::plan::url_references::split_password;

type Result<T> = std::result::Result<T, CommandError>;

/// The databases of a pipeline's cut-over. It has no `Debug`, because it can hold passwords.
pub struct CutoverEnds {
    /// The URLs of the source and the target.
    pub urls: [String; 2],
    /// The path of the pipeline's file.
    pub file: Option<String>,
}

impl CutoverEnds {
    /// Looks up the copy `destination` of the pipeline `name`, and selects it in `options`.
    pub async fn locate(
        api: &dyn Server,
        name: &str,
        destination: &str,
        options: &mut CutoverOptions,
    ) -> Result<Self> {
        options.name = Some(name.to_owned());
        options.destination = Some(destination.to_owned());

        let status: PipelineStatus = match fetch(api, &route(name, "status")).await {
            Err(error) if error.exit == Exit::NotFound && options.reverse => {
                return Self::of_replaced(fetch(api, PIPELINES).await?, name).ok_or(error);
            }
            status => status?,
        };
        let urls = select_copy(&status, destination, options)?;

        // A way back has no file, but that of its forward pipeline names the same databases.
        let mut file = status.file;
        if let Some(forward) = status.cutover.and_then(|state| state.way_back_of)
            && let Ok(forward) = fetch::<PipelineStatus>(api, &route(&forward, "status")).await
        {
            file = file.or(forward.file);
        }
        Ok(Self { urls, file })
    }

    /// Finds a pipeline that its way back has replaced, so that the command can be repeated.
    fn of_replaced(list: PipelineList, name: &str) -> Option<Self> {
        let mut states = list.pipelines.into_iter().filter_map(|pipeline| pipeline.cutover);
        let way_back = states.find(|state| state.way_back_of.as_deref() == Some(name))?;
        Some(Self { urls: [way_back.target, way_back.source], file: None })
    }

    /// Adds the passwords that a file has for the same users at the same addresses.
    pub fn add_passwords(&mut self, spec: &PipelineSpec, operator: &dyn Operator) {
        let parts = [&spec.source].into_iter().chain(spec.destinations.iter().map(|it| &it.part));
        for url in &mut self.urls {
            if let Some(login) = parts.clone().find_map(|part| with_password(url, part, operator)) {
                *url = login;
            }
        }
    }
}

/// Sets the destination's sink in `options`, and returns the URLs of the source and the target.
pub(super) fn select_copy(
    status: &PipelineStatus,
    destination: &str,
    options: &mut CutoverOptions,
) -> Result<[String; 2]> {
    let name = &status.name;
    let copies = status.destinations.iter().filter(|it| it.kind == "copy");
    let copy = copies.clone().find(|it| it.name == destination);

    if let Some(state) = status.cutover.as_ref().filter(|it| it.stage != CutoverStage::Replicating)
    {
        if state.destination == destination {
            options.reverse |= state.stage == CutoverStage::Moving && state.way_back.is_some();
            // The source connector may read the target by now, or be gone.
            if copy.is_none() {
                options.sink = Some(state.sink.clone());
                return Ok([state.source.clone(), state.target.clone()]);
            }
        } else if state.stage != CutoverStage::Complete {
            let what = format!("the cut-over of {name} to {} has not finished", state.destination);
            return Err(refused(&what, format!("use --to {}", shell_word(&state.destination))));
        }
    }

    let Some(copy) = copy else {
        let names: Vec<_> = copies.map(|copy| &copy.name).collect();
        let what = safe(format!("pipeline {name} has no copy named {destination}"));
        return Err(CommandError::usage(what).remedy(if names.is_empty() {
            "add the new database to its destinations".to_owned()
        } else {
            format!("name one of its copies: {}", safe(listed(&names)))
        }));
    };

    let url_of = |part: Option<&PartStatus>| {
        part.and_then(|it| it.place.clone()).ok_or_else(|| {
            let what = format!("the settings of pipeline {name} do not show both databases' URLs");
            refused(
                &what,
                format!("highwater cutover SOURCE_URL TARGET_URL --name {}", shell_word(name)),
            )
        })
    };
    options.sink = Some(copy.part.clone());
    Ok([url_of(status.source.as_ref())?, url_of(Some(copy))?])
}

/// Returns `url` with the password of `part`, if that describes the same login.
fn with_password(url: &str, part: &PartSpec, operator: &dyn Operator) -> Option<String> {
    let insert = |url: &str, secret: &str| url.replacen('@', &format!(":{}@", segment(secret)), 1);
    let parse = |url: &str| Endpoint::new("source", url, &|_| None).ok();

    let (address, reference) = split_password(&part.url.as_ref()?.value);
    let written = expand_variables(&address, operator)?;
    let separate = part.password.as_ref().map(|it| &it.value).or(reference.as_ref());
    let separate = separate.and_then(|text| expand_variables(text, operator));

    // The server's URL of SQL Server or Oracle lacks the parameters, so the file's replaces it.
    let Some(stored) = parse(url) else {
        let has_same_scheme = written.split_once(':')?.0 == url.split_once(':')?.0;
        let login = separate.map(|password| insert(&written, &password)).unwrap_or(written);
        return (has_same_scheme && url.contains('@')).then_some(login);
    };

    let in_file = parse(&written)?;
    let password = separate.unwrap_or_else(|| in_file.part("password").to_owned());
    let is_same = in_file.place() == stored.place()
        && ["user", "hostaddr"].iter().all(|key| in_file.part(key) == stored.part(key));
    (is_same && !password.is_empty()).then(|| insert(url, &password))
}

/// Replaces each `${env:NAME}`. Returns `None` for an unset variable, or any other reference.
fn expand_variables(text: &str, operator: &dyn Operator) -> Option<String> {
    let mut pieces = text.split("${");
    let mut result = pieces.next()?.to_owned();
    for piece in pieces {
        let (name, rest) = piece.strip_prefix("env:")?.split_once('}')?;
        result += &operator.variable(name)?;
        result += rest;
    }
    Some(result)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_files_password_goes_only_to_its_own_server() {
        let url = Some("postgres://app:s%40cret@db1/shop".into());
        let part = PartSpec { url, ..PartSpec::default() };
        let login = |url| with_password(url, &part, &());

        assert_eq!(
            login("postgres://app@db1:5432/shop").unwrap(),
            "postgres://app:s%40cret@db1:5432/shop"
        );
        assert_eq!(login("postgres://app@db2:5432/shop"), None);
        assert_eq!(login("postgres://other@db1:5432/shop"), None);
    }
}
