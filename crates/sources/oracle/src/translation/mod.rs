//! Translates the configuration of Debezium's or Confluent's Oracle connector, and reports the
//! outcome for each property. An unknown property is listed by name for manual translation.
//!
//! ```
//! use highwater_connector::PropertyOutcome;
//! use highwater_oracle::translation::{TranslationOptions, translate};
//!
//! let old = [
//!     ("connector.class", "io.debezium.connector.oracle.OracleConnector"),
//!     ("database.hostname", "db"),
//!     ("log.mining.strategy", "hybrid"),
//! ];
//! let old = old.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
//! let new = translate(&old, &TranslationOptions::default())?;
//! assert_eq!(new.config["cdc.database.host"], "db");
//! assert!(new.with(PropertyOutcome::Dropped).any(|line| line.key == "log.mining.strategy"));
//! # Ok::<(), String>(())
//! ```

mod confluent;
mod debezium;
mod rule;
mod takeover;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use highwater_connector::{DEBEZIUM_DEFAULTS, Problem, PropertyOutcome, Translation};
use serde_json::Value;

use crate::Scn;
use crate::settings::{definition, own_properties, problems};
use rule::{Rule, Rules, Translator};

type Properties = BTreeMap<String, String>;

/// Options for a translation, in addition to the old configuration.
#[derive(Clone, Debug, Default)]
pub struct TranslationOptions {
    /// The old connector's offsets, as returned by Kafka Connect's REST API. The new connector
    /// starts from them.
    pub offsets: Option<Value>,
    /// Whether consumers accept Highwater's own record formats. If false, Debezium's formats are
    /// preserved, and differences from Confluent's formats are reported as manual work.
    pub accepts_forms: bool,
}

/// The translation rules for one third-party connector.
struct Product {
    classes: &'static [&'static str],
    /// Returns the connector's defaults that differ from Highwater's.
    defaults: fn(&Properties) -> Vec<(&'static str, &'static str)>,
    rules: Rules,
    /// The rules that preserve the old connector's record formats. They take precedence over the
    /// other rules, and are empty if the formats cannot be preserved.
    format_rules: Rules,
    /// A description of the differences between the old connector's records and Highwater's that no
    /// configuration removes.
    forms: &'static str,
    /// Derives from the connector's offsets an SCN from which no change is lost.
    start: fn(&Properties, &[takeover::Entry]) -> Result<Scn, String>,
}

/// Rules for Kafka Connect's own keys, which apply to both connectors.
const WORKER_RULES: Rules = &[
    ("name", Rule::By(name)),
    ("tasks.max", Rule::Dropped("the connector always runs one task")),
    (
        "topic.creation.* producer.override.* errors.retry.* exactly.once.support transaction.boundary \
         transaction.boundary.interval.ms offsets.storage.topic config.action.reload",
        Rule::Kept,
    ),
    ("errors.*", Rule::Dropped("cdc.on.decode.error controls how undecodable rows are handled")),
    (
        "key.converter* value.converter* header.converter*",
        Rule::Form("records are JSON without a schema"),
    ),
    (
        "transforms* predicates*",
        Rule::Manual(
            "the records that transforms receive have another format; adapt the transforms and add them",
        ),
    ),
];

/// Translates a configuration.
///
/// # Errors
/// Fails if the connector class is not supported, or the offsets give no SCN from which no change
/// is lost.
pub fn translate(old: &Properties, terms: &TranslationOptions) -> Result<Translation, String> {
    let product = product(old)?;
    let mut all = old.clone();
    all.remove("connector.class");
    for (key, value) in (product.defaults)(old) {
        all.entry(key.to_owned()).or_insert_with(|| value.to_owned());
    }

    let mut it = Translator { old: &all, new: Translation::default(), terms };
    it.new.set("connector.class", "oracle");
    it.new.set("topic.routing", "table");
    // Both connectors deliver tables that have no key.
    it.new.set("cdc.key.missing", "none");
    let format_rules = if terms.accepts_forms { &[] } else { product.format_rules };
    if format_rules.is_empty() {
        it.form("connector.class", product.forms);
    } else {
        it.new.set(DEBEZIUM_DEFAULTS, true);
        let note = "oracle, with debezium.defaults=true; the server's converters apply unless the \
             configuration names its own";
        it.new.tell("connector.class", PropertyOutcome::Changed, note);
    }

    let rules = [format_rules, product.rules, WORKER_RULES];
    all.iter().for_each(|(key, value)| it.take(&rules, key, value));
    if let Some(offsets) = &terms.offsets {
        take_over(&mut it.new, (product.start)(&all, &takeover::entries(offsets)?)?);
    }
    Ok(it.new)
}

/// Returns the problems that the new connector would report for its own keys. The server checks the
/// converters, the transforms and the worker's keys.
pub fn refused(new: &Translation) -> Vec<Problem> {
    let parsed = definition().parse(&own_properties(&new.config), &[]);
    parsed.map_or_else(|problems| problems, |config| problems(&config))
}

fn product(old: &Properties) -> Result<&'static Product, String> {
    let class = old.get("connector.class").map_or("", |class| class.trim());
    let found = [&debezium::DEBEZIUM, &confluent::CONFLUENT];
    found.into_iter().find(|product| product.classes.contains(&class)).ok_or_else(|| match class {
        crate::settings::INHERITED_CLASS => "this connector.class is supported directly and needs no \
             translation".to_owned(),
        _ => "connector.class is neither the Debezium nor the Confluent connector for Oracle LogMiner"
            .to_owned(),
    })
}

/// Gives the connector a new name. Offsets are stored by connector name, and Highwater must not
/// read the old connector's offsets as its own.
fn name(it: &mut Translator<'_>, value: &str) -> (PropertyOutcome, String) {
    it.new.set("name", format!("{value}-highwater"));
    (
        PropertyOutcome::Changed,
        "name, with the suffix -highwater; the old offsets remain under the old name".to_owned(),
    )
}

fn take_over(new: &mut Translation, start: Scn) {
    new.set("cdc.start.scn", start);
    new.set("cdc.snapshot.mode", "none");
    let is_start = |key: &&str| new.report.iter().any(|line| line.key == *key);
    if let Some(key) = ["snapshot.mode", "start.from"].into_iter().find(is_start) {
        new.tell(
            key,
            PropertyOutcome::Changed,
            format!("cdc.start.scn={start}, taken from the old offsets, with no snapshot"),
        );
    }
}
