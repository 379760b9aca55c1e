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

/// The settings for schema changes that a new source's connector class has.
#[derive(Clone, Copy, Default)]
struct SourceAbilities {
    /// Whether it has [`FOLLOW_IDS_KEY`].
    follows_ids: bool,
    /// Whether it can put a new column's default into its schema change.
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
        let mut abilities = SourceAbilities::default();
        if configs.is_source_new {
            let class = segment(&plain(&configs.source["connector.class"]));
            let keys = setting_names(api, &class).await?;
            abilities.follows_ids = keys.iter().any(|key| key == FOLLOW_IDS_KEY);
            abilities.defaults = keys.iter().any(|key| key == defaults::KEY);
        }
        Self::decide(configs, abilities)
    }

    fn decide(configs: &Configs<'_>, abilities: SourceAbilities) -> Result<Self, CommandError> {
        let sets_sink = configs.is_sink_new && configs.sink[KEY].is_null();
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
        } else if sink_follows && configs.is_source_new && abilities.follows_ids {
            // Only a new source is changed, because an existing one may have other consumers.
            Some(true)
        } else {
            None
        };
        let applies_defaults = configs.is_source_new && abilities.defaults && sink_follows;
        Ok(Self { sets_sink, consumers_follow_ids, applies_defaults })
    }
}

/// Returns true if a new sink adopts the target's existing tables as its copies. It does so if the
/// pipeline reverses a cut-over.
pub(crate) fn adopts_tables(draft: &Draft) -> Result<bool, CommandError> {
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

    Ok(draft.stored_sink.is_none())
}

/// A setting in the server's description of a plugin.
#[derive(Default, Deserialize)]
#[serde(default)]
struct PluginSetting {
    name: String,
}

async fn setting_names(api: &dyn Server, class: &str) -> Result<Vec<String>, CommandError> {
    let answer = api.get(&format!("/connector-plugins/{class}/config")).await?;
    let settings = Vec::<PluginSetting>::deserialize(answer).unwrap_or_default();
    Ok(settings.into_iter().map(|setting| setting.name).collect())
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
            (&plain, &plain, [true, true, false], true, None),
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
            let abilities = SourceAbilities { follows_ids: is_supported, defaults: is_supported };
            let chosen = EvolutionChoice::decide(&configs, abilities).unwrap();
            let applies_defaults = expected == Some(true);
            assert_eq!(
                chosen,
                EvolutionChoice { sets_sink, consumers_follow_ids: expected, applies_defaults },
                "{source} {sink}"
            );
            configs.is_source_setting_given = true;
            assert_eq!(
                EvolutionChoice::decide(&configs, abilities).is_err(),
                expected == Some(false)
            );
        }
    }
}
