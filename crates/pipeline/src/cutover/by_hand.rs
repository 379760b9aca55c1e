//! Refuses the cut-over of a source that was tested only against a simulator, and prints the manual
//! steps instead.

use highwater_connector::definitions::Detail;
use highwater_control::connector::PASSWORD;
use highwater_control::error::CommandError;
use highwater_control::kind::{DefinitionReader, Kinds, Target, refused};
use highwater_control::operator::Operator;
use highwater_control::text::{indented, shell_word};
use serde_json::{Value, json};

use crate::membership::sink_name;
use crate::source::plan::{SourceConfigBuilder, SourceRequest};

/// Fails with the steps of a cut-over by hand if the source's connector reads its definitions.
/// Accepts any other source. Reads both databases, changes nothing, and needs no server.
pub async fn refuse_unproven_source(
    kinds: &Kinds,
    operator: &dyn Operator,
    [source_url, target_url]: [&str; 2],
    name: Option<&str>,
) -> Result<(), CommandError> {
    let Some(reader) = kinds.source(source_url).ok().and_then(|form| kinds.definitions(form))
    else {
        return Ok(());
    };

    let kind = kinds.target(target_url)?;
    if !kind.form().is_database {
        return Err(Kinds::read_only(kind, "target"));
    }

    let mut target = kind.target(target_url, operator)?;
    let request = SourceRequest {
        url: source_url.to_owned(),
        name: name.map(str::to_owned),
        ..SourceRequest::default()
    };
    let plan = SourceConfigBuilder::new(&request, kinds, &|name| operator.variable(name))?;
    let sql = match counters(operator, reader, &plan, &mut *target, name).await {
        Ok(sql) if sql.is_empty() => {
            vec!["-- The source has no sequences or identities.".to_owned()]
        }
        Ok(sql) => sql,
        Err(error) => {
            vec![format!("-- The SQL is not known, because {}; {}", error.what, error.remedy)]
        }
    };

    let shown =
        highwater_connector::mask_connection_string(source_url).replacen(":********@", "@", 1);
    let urls = format!("{} {}", shell_word(&shown), shell_word(&target.url()));
    let flag = name.map(|name| format!(" --name {}", shell_word(name))).unwrap_or_default();
    let heading = if shown.contains("********") {
        "cut over by hand, with the source's password in place of ********:"
    } else {
        "cut over by hand:"
    };
    let steps = [
        heading.to_owned(),
        "1. Stop the applications that write to the source.".to_owned(),
        format!(
            "2. Complete the copy: highwater replicate {urls}{flag} --schema full --until-caught-up --verbose"
        ),
        format!("3. Compare the rows: highwater verify {urls}"),
        format!("4. Stop the sink: highwater connector stop {}", sink_name(&plan.name)),
        "5. Run this command again for the final values, and run its SQL in the target:".to_owned(),
        indented(&sql),
        "6. Create the objects that step 2 has listed as left out.".to_owned(),
        "7. Point the applications at the target.".to_owned(),
        format!("8. Remove the pipeline: highwater pipeline delete {}", plan.name),
    ];

    let what = format!(
        "highwater cutover does not support {}, because it has not been tested with a real server",
        plan.form.kind().product()
    );
    Err(refused(&what, steps.join("\n")))
}

async fn counters(
    operator: &dyn Operator,
    reader: DefinitionReader,
    plan: &SourceConfigBuilder,
    target: &mut dyn Target,
    name: Option<&str>,
) -> Result<Vec<String>, CommandError> {
    let config = Value::from(plan.config(None)?);
    let reader = reader.with_secrets(plan.given_secret(PASSWORD));
    let definitions = reader.read(operator, &config, Detail::Tables).await?;

    let sink = json!({ "name": name.map(sink_name) });
    let statements = target.counter_statements(operator, &definitions, &sink).await?;
    let unread = definitions.unread.iter().flat_map(|sentence| sentence.lines());
    let caveats = unread.map(|line| format!("-- This SQL may be incomplete: {line}"));
    Ok(caveats.chain(statements).collect())
}
