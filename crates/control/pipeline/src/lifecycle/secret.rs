//! Shows the signing secret that was generated for a webhook.

use highwater_api::pipeline_edits::SigningSecret;
use highwater_pipeline_traits::error::CommandError;

use crate::model::pipeline::ObservedPipelines;
use crate::model::{Context, listed, refused};
use crate::webhook::generated_secret;

/// Returns the generated secret of a `destination`, or else of the only webhook that has one.
pub async fn signing_secret(
    context: Context<'_>,
    name: &str,
    destination: Option<&str>,
) -> Result<SigningSecret, CommandError> {
    let observed = ObservedPipelines::read(context).await?;
    let mut keys = Vec::new();
    let mut secrets = Vec::new();
    for member in &observed.named(name)?.members {
        if destination.is_none_or(|it| it == member.key || it == member.stored.name)
            && let Some(secret) = generated_secret(&member.stored.config)
        {
            keys.push(member.key.clone());
            secrets.push(secret);
        }
    }

    match secrets[..] {
        [secret] => Ok(SigningSecret { secret: secret.to_owned() }),
        [] => {
            let subject = destination.map_or_else(String::new, |it| format!(" {it}"));
            Err(refused(
                format!("pipeline {name} has no webhook{subject} with a generated secret"),
                "to get one, apply a file in which the webhook has no secret",
            ))
        }
        _ => Err(refused(
            format!("pipeline {name} has several webhooks with a generated secret"),
            format!("choose one of {} with --destination", listed(&keys)),
        )),
    }
}
