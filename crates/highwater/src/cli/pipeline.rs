//! Finds the source connector and the sink that replicate one database into another, for `highwater
//! verify` and `highwater cutover`.
//!
//! Their settings show which differences between the databases are intended, such as excluded
//! columns.

use highwater_connector::{name_pattern, qualified_name};
use highwater_database::conversion::Rules;
use highwater_verify::{CopyOptions, Listed, TableReport};
use serde_json::Value;

use super::api::Api;
use super::endpoint::{Endpoint, selected};
use super::replicate::{checks, own_path, table_format};
use crate::error::CliError;
use crate::output::{items, plain, shell_word};

/// A connector's name and configuration.
#[derive(Clone)]
pub(super) struct Connector {
    pub(super) name: String,
    pub(super) config: Value,
}

impl Connector {
    /// Lists the connectors in the answer to `GET /connectors?expand=info`.
    pub(super) fn all(answer: &Value) -> Vec<Self> {
        let connector = |(name, entry): (&String, &Value)| Self {
            name: name.clone(),
            config: entry["info"]["config"].clone(),
        };
        answer.as_object().into_iter().flatten().map(connector).collect()
    }

    /// Returns the value of a connector setting in lower case, or an empty string if it is not set.
    pub(super) fn setting(&self, key: &str) -> String {
        self.config[key].as_str().unwrap_or_default().trim().to_lowercase()
    }

    /// Returns the items of a setting that is a list.
    pub(super) fn list(&self, key: &str) -> impl Iterator<Item = &str> {
        let items = self.config[key].as_str().unwrap_or_default().split(',');
        items.map(str::trim).filter(|item| !item.is_empty())
    }

    fn captures(&self, database: &str) -> bool {
        self.config["database.dbname"] == database
            || self.list("database.include.list").any(|item| item == name_pattern(database))
    }
}

/// A source connector, and a sink that reads its trail.
#[derive(Clone)]
pub(super) struct Pipeline {
    pub(super) source: Connector,
    pub(super) sink: Connector,
    /// Whether the connectors' hosts and ports also match the database URLs on the command line.
    /// This can be false for the same database, because a host can have several names.
    pub(super) has_same_hosts: bool,
}

/// Advice on repairing tables that differ.
pub(super) struct Advice {
    pub(super) text: String,
    /// Whether the text recommends a snapshot. The console then offers a button for it.
    pub(super) has_snapshot: bool,
}

impl Pipeline {
    /// Returns the pipelines that replicate from `source` to `target`. Databases are matched by
    /// database name only, not by host.
    pub(super) fn between(all: &[Connector], source: &Endpoint, target: &Endpoint) -> Vec<Self> {
        let pipeline = |sink: &Connector| {
            let place =
                checks::sink_place(&sink.config).filter(|place| place[2] == target.place()[2])?;
            let mut pipeline = Self::of_sink(all, source, sink)?;
            pipeline.has_same_hosts &= place == target.place();
            Some(pipeline)
        };
        all.iter().filter_map(pipeline).collect()
    }

    /// Returns the pipeline that ends in `sink`, if its source connector captures `source`.
    pub(super) fn of_sink(all: &[Connector], source: &Endpoint, sink: &Connector) -> Option<Self> {
        let [host, port, database] = source.place();
        let feeds = |own: &&Connector| {
            own.config["topic.prefix"].as_str().is_some_and(|trail| sink.config["topics"] == trail)
                && own.captures(database)
        };
        all.iter().find(feeds).map(|own| Self {
            source: own.clone(),
            sink: sink.clone(),
            has_same_hosts: own.config["database.hostname"] == host
                && own.config["database.port"].as_str().is_none_or(|own| own == port),
        })
    }

    pub(super) fn trail(&self) -> String {
        plain(&self.sink.config["topics"])
    }

    /// Adjusts the comparison `options` to match this pipeline. `tables` are the source database's
    /// tables.
    ///
    /// The comparison then uses the sink's table names and conversion rules. It ignores columns
    /// that the connectors exclude or mask.
    pub(super) async fn configure(
        &self,
        api: &Api,
        tables: &[Listed],
        options: &mut CopyOptions,
    ) -> Result<(), CliError> {
        options.base.table_format =
            options.base.table_format.take().or(table_format(&self.sink.config));
        options.rules = Rules::read(|key| self.sink.config[key].as_str());
        let described = api.get(&own_path(&self.source.name, "/tables")).await?;
        for entry in items(&described["tables"]) {
            let hidden = items(&entry["hidden_columns"]);
            let is_entry = |table: &&Listed| {
                entry["table"] == qualified_name(&table.name.schema, &table.name.table)
            };
            let table = tables.iter().take_while(|_| !hidden.is_empty()).find(is_entry);
            // A partition may be compared as a part of its partitioned table.
            for name in table.iter().flat_map(|table| table.ancestors.iter().chain([&table.name])) {
                let columns = hidden.iter().map(|column| format!("{name}.{}", plain(column)));
                options.base.ignored_columns.extend(columns);
            }
        }
        let prefix = format!("{}:", self.trail());
        let fields = |key| {
            let items = self.sink.list(key).map(|item| item.strip_prefix(&prefix).unwrap_or(item));
            items.filter(|field| !field.contains(':')).map(str::to_owned).collect::<Vec<_>>()
        };
        options.base.ignored_columns.extend(fields("field.exclude.list"));
        options.only_columns = fields("field.include.list");
        Ok(())
    }

    /// Returns advice for the user on repairing the tables that differ between source and target.
    /// Recommends a snapshot only for tables that a snapshot can repair.
    pub(super) fn advice(&self, tables: &[Listed], different: &[&TableReport]) -> Advice {
        let captured = selected(&self.source.config, tables).unwrap_or_else(|_| tables.to_vec());
        let (mut sentences, mut repairable) = (Vec::new(), Vec::new());
        for report in different {
            let name = &report.source;
            let is_captured =
                captured.iter().any(|table| table.name == *name || table.ancestors.contains(name));
            match self.obstacle(report, is_captured) {
                Some(sentence) => sentences.push(sentence),
                None => repairable.push(shell_word(&qualified_name(&name.schema, &name.table))),
            }
        }
        sentences.dedup();
        if !repairable.is_empty() {
            sentences.push(format!(
                "check with highwater status that the pipeline runs without lag; to copy the rows \
                 again, run highwater snapshot {} {}",
                shell_word(&self.source.name),
                repairable.join(" ")
            ));
        }
        Advice { text: sentences.join("; "), has_snapshot: !repairable.is_empty() }
    }

    /// Returns the reason why a new snapshot would not make a target table equal to its source
    /// table. Returns `None` if a snapshot would repair the table.
    fn obstacle(&self, report: &TableReport, is_captured: bool) -> Option<String> {
        let (source, sink, table) = (&self.source, &self.sink, &report.source);
        let [missing, extra, different, _] = report.counts;
        let lacks_schema = report.is_missing || !report.missing_columns.is_empty();
        let keeps_rows = source.list("skipped.operations").any(|operation| operation == "d")
            || ["delete.enabled", "snapshot.delete.enabled"]
                .iter()
                .any(|key| sink.setting(key) == "false");
        let transforming =
            [source, sink].into_iter().find(|own| !own.setting("transforms").is_empty());
        Some(if !is_captured {
            format!(
                "connector {} does not capture {table}, so leave it out with --tables, or add it to the pipeline",
                source.name
            )
        } else if sink.setting("write.mode") == "history" {
            format!("connector {} writes a history of changes, which cannot be verified", sink.name)
        } else if let Some(Connector { name, .. }) = transforming {
            format!(
                "connector {name} has transforms, so pass the columns that they change to --ignore-columns"
            )
        } else if lacks_schema && sink.setting("schema.evolution") == "none" {
            format!(
                "connector {} has schema.evolution=none, so first create what {} lacks",
                sink.name, report.target
            )
        } else if keeps_rows && !lacks_schema && extra > 0 && missing + different == 0 {
            format!(
                "the pipeline's settings keep the rows that were deleted from {table}; delete them in the target if you do not need them"
            )
        } else {
            return None;
        })
    }
}

#[cfg(test)]
mod tests {
    use highwater_verify::TableName;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_snapshot_is_offered_only_if_it_repairs_the_table() {
        let name = TableName { schema: "s".to_owned(), table: "t".to_owned() };
        let report = TableReport {
            source: name.clone(),
            target: name.clone(),
            is_missing: true,
            missing_columns: Vec::new(),
            ignored_columns: Vec::new(),
            rows: 0,
            fetched: 0,
            counts: [0; 4],
            differences: Vec::new(),
            is_abandoned: false,
            error: None,
        };
        let tables = [Listed { name, is_partitioned: false, ancestors: Vec::new() }];
        let connector = |config| Connector { name: "shop".to_owned(), config };
        for (sink, expected) in [(json!({}), true), (json!({ "schema.evolution": "none" }), false)]
        {
            let pipeline = Pipeline {
                source: connector(json!({})),
                sink: connector(sink),
                has_same_hosts: true,
            };
            let Advice { text, has_snapshot } = pipeline.advice(&tables, &[&report]);
            assert_eq!(has_snapshot, expected, "{text}");
            assert_eq!(text.ends_with("highwater snapshot shop s.t"), expected, "{text}");
        }
    }
}
