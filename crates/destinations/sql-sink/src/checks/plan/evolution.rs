//! Chooses the connector settings that apply the source database's schema changes to the target
//! database.

use highwater_cdc::defaults;
use highwater_cdc::schema::FOLLOW_IDS_KEY;
use highwater_pipeline_traits::connector::is_set;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::Draft;
use highwater_pipeline_traits::remedy;
use highwater_pipeline_traits::remedy::Choice;
use highwater_pipeline_traits::server::Server;
use highwater_pipeline_traits::text::{plain, segment};
use http::Method;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::shared::settings::ADOPTION;

/// The sink setting that controls how schema changes are applied to the target's tables.
pub(crate) const KEY: &str = "schema.evolution";

/// The `schema.evolution` value that makes the sink apply schema changes. In this mode the sink
/// identifies tables and columns by ID instead of by name.
pub(crate) const FOLLOW: &str = "follow";

/// Returns true if a sink's configuration applies schema changes.
pub(crate) fn follows(sink: &Value) -> bool {
    is_set(sink, KEY, FOLLOW)
}

/// The stored and the requested connector configurations of a replication pipeline.
pub(crate) struct Configs<'a> {
    pub(crate) source: &'a Value,
    pub(crate) sink: &'a Value,
    pub(crate) is_source_new: bool,
    pub(crate) is_sink_new: bool,
    /// Whether the user set the source connector's [`FOLLOW_IDS_KEY`] setting on the command line.
    pub(crate) is_source_setting_given: bool,
}

/// Whether the server supports `schema.evolution=follow` for the sink, and `FOLLOW_IDS_KEY` for the
/// source. Release 0.2.0 supports neither.
#[derive(Clone, Copy, Default)]
struct EvolutionSupport {
    sink: bool,
    source: bool,
    /// Whether the source can put a new column's default into its schema change.
    defaults: bool,
}

/// The schema evolution settings that `highwater replicate` adds to the source and sink connectors.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct EvolutionChoice {
    /// Whether to set `schema.evolution=follow` on the sink.
    pub(crate) sets_sink: bool,
    /// The value to set for the source connector's [`FOLLOW_IDS_KEY`] setting, if any.
    pub(crate) consumers_follow_ids: Option<bool>,
    /// Whether to set [`defaults::KEY`] on the source.
    pub(crate) applies_defaults: bool,
}

impl EvolutionChoice {
    pub(crate) async fn choose(
        api: &dyn Server,
        configs: &Configs<'_>,
    ) -> Result<Self, CommandError> {
        let mut support = EvolutionSupport::default();
        if configs.is_sink_new {
            support.sink = accepts_follow(api).await?;
        }

        if configs.is_source_new {
            let class = segment(&plain(&configs.source["connector.class"]));
            let keys = setting_names(api, &class).await?;
            support.source = keys.iter().any(|key| key == FOLLOW_IDS_KEY);
            support.defaults = keys.iter().any(|key| key == defaults::KEY);
        }
        Self::decide(configs, support)
    }

    fn decide(configs: &Configs<'_>, support: EvolutionSupport) -> Result<Self, CommandError> {
        let sets_sink = configs.is_sink_new && support.sink && configs.sink[KEY].is_null();
        let sink_follows = sets_sink || follows(configs.sink);

        // After a rename, the source normally takes a new snapshot of the table, which a sink that
        // identifies tables by name needs. `FOLLOW_IDS_KEY` turns that snapshot off.
        let skips_rename_snapshot = is_set(configs.source, FOLLOW_IDS_KEY, "true");
        let consumers_follow_ids = if configs.is_source_setting_given {
            if skips_rename_snapshot && !sink_follows {
                let what = format!("{FOLLOW_IDS_KEY}=true needs a sink with {KEY}={FOLLOW}");
                let setting = Choice::sink_setting(KEY, FOLLOW);
                return Err(CommandError::usage(what).remedy(remedy!["add ", setting]));
            }
            None
        } else if skips_rename_snapshot && !sink_follows {
            Some(false)
        } else if sink_follows && configs.is_source_new && support.source {
            // Only a new source is changed, because an existing one may have other consumers.
            Some(true)
        } else {
            None
        };
        let applies_defaults = configs.is_source_new && support.defaults && sink_follows;
        Ok(Self { sets_sink, consumers_follow_ids, applies_defaults })
    }
}

/// Returns true if a new sink adopts the target's existing tables as its copies. It does so if the
/// pipeline reverses a cut-over, and the server supports adoption.
pub(crate) async fn adopts_tables(api: &dyn Server, draft: &Draft) -> Result<bool, CommandError> {
    if draft.options.reverses.is_none() {
        // Adoption by hand is rejected for a new sink of an existing source, because the tables would be
        // bound to the source's first definitions instead of its present ones.
        if draft.stored_source.is_some()
            && draft.stored_sink.is_none()
            && is_set(&json!(draft.options.sink_settings), ADOPTION, "true")
        {
            let what = format!("{ADOPTION} needs a sink that starts together with its source");
            return Err(CommandError::usage(what).remedy(format!("omit {ADOPTION}")));
        }
        return Ok(false);
    }

    let keys = setting_names(api, "SqlSink").await?;
    Ok(draft.stored_sink.is_none() && keys.iter().any(|key| key == ADOPTION))
}

/// A setting in the server's description of a plugin, or in its validation of a configuration.
#[derive(Default, Deserialize)]
#[serde(default)]
struct PluginSetting {
    name: String,
    errors: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ValidationResponse {
    configs: Vec<ValidatedSetting>,
}

#[derive(Deserialize)]
struct ValidatedSetting {
    value: Option<PluginSetting>,
}

async fn setting_names(api: &dyn Server, class: &str) -> Result<Vec<String>, CommandError> {
    let answer = api.get(&format!("/connector-plugins/{class}/config")).await?;
    let settings = Vec::<PluginSetting>::deserialize(answer).unwrap_or_default();
    Ok(settings.into_iter().map(|setting| setting.name).collect())
}

async fn accepts_follow(api: &dyn Server) -> Result<bool, CommandError> {
    let config = json!({ "connector.class": "SqlSink", KEY: FOLLOW });
    let verdict =
        api.call(Method::PUT, "/connector-plugins/SqlSink/config/validate", Some(&config)).await?;
    let verdict = ValidationResponse::deserialize(verdict).unwrap_or_default();

    let mut settings = verdict.configs.into_iter().filter_map(|config| config.value);
    Ok(settings.any(|setting| setting.name == KEY && setting.errors.is_empty()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_connectors_get_the_settings_and_they_stay_consistent() {
        let plain = json!({});
        let follow = json!({ KEY: FOLLOW });
        let basic = json!({ KEY: "basic" });
        let by_id = json!({ FOLLOW_IDS_KEY: "true" });
        for (source, sink, [is_source_new, is_sink_new, is_supported], sets_sink, expected) in [
            (&plain, &plain, [true, true, true], true, Some(true)),
            (&plain, &plain, [true, true, false], false, None),
            (&plain, &basic, [true, true, true], false, None),
            (&plain, &plain, [false, false, true], false, None),
            (&plain, &plain, [false, true, true], true, None),
            (&plain, &plain, [true, false, true], false, None),
            (&by_id, &follow, [false, false, true], false, None),
            (&by_id, &basic, [false, false, true], false, Some(false)),
        ] {
            let mut configs = Configs {
                source,
                sink,
                is_source_new,
                is_sink_new,
                is_source_setting_given: false,
            };
            let support = EvolutionSupport {
                sink: is_supported,
                source: is_supported,
                defaults: is_supported,
            };
            let chosen = EvolutionChoice::decide(&configs, support).unwrap();
            let applies_defaults = expected == Some(true);
            assert_eq!(
                chosen,
                EvolutionChoice { sets_sink, consumers_follow_ids: expected, applies_defaults },
                "{source} {sink}"
            );
            configs.is_source_setting_given = true;
            assert_eq!(
                EvolutionChoice::decide(&configs, support).is_err(),
                expected == Some(false)
            );
        }
    }
}
