//! Translation rules for single properties, and their application.

use highwater_connector::{PropertyOutcome, Translation};

use super::{Properties, TranslationOptions};

/// A table of translation rules. Each entry pairs space-separated property names with their rule. A
/// name that ends in `*` matches by prefix, and the first match wins.
pub(super) type Rules = &'static [(&'static str, Rule)];

/// The translation rule for a property.
pub(super) enum Rule {
    /// The property is copied unchanged.
    Kept,
    /// The property is renamed to this key.
    Renamed(&'static str),
    /// The property is renamed to the given key, and its value is mapped. Each pair has
    /// space-separated old values and their new value. An unlisted value needs manual work.
    Chosen(&'static str, &'static [(&'static str, &'static str)]),
    /// The property is dropped for this reason.
    Dropped(&'static str),
    /// The property must be migrated manually, as the text describes. An empty or false value needs
    /// no work.
    Manual(&'static str),
    /// The property affects the record format. The text describes Highwater's format.
    Form(&'static str),
    /// A function sets the replacement keys and returns the outcome.
    By(fn(&mut Translator<'_>, &str) -> (PropertyOutcome, String)),
}

/// A translation in progress.
pub(super) struct Translator<'a> {
    /// The old configuration, including its relevant defaults.
    pub(super) old: &'a Properties,
    pub(super) new: Translation,
    pub(super) terms: &'a TranslationOptions,
}

impl<'a> Translator<'a> {
    /// Translates one property with the first rule that matches its key, and reports the outcome.
    pub(super) fn take(&mut self, rules: &[Rules], key: &str, value: &str) {
        let mut rules = rules.iter().copied().flatten();
        let rule = rules.find(|(names, _)| names.split(' ').any(|name| matches_key(name, key)));
        let unknown = Rule::Manual("has no known equivalent");
        let (outcome, note) = match rule.map_or(&unknown, |(_, rule)| rule) {
            Rule::Kept => self.mapped(key, value),
            Rule::Renamed(_) if value.is_empty() => {
                (PropertyOutcome::Dropped, "the value is empty".to_owned())
            }
            Rule::Renamed(new) => self.mapped(new, value),
            Rule::Chosen(new, values) => self.chosen(new, values, value),
            Rule::Dropped(why) => (PropertyOutcome::Dropped, (*why).to_owned()),
            Rule::Manual(_) if value.is_empty() || (rule.is_some() && value == "false") => {
                (PropertyOutcome::Dropped, "the value is empty or false".to_owned())
            }
            Rule::Manual(task) => (PropertyOutcome::Manual, (*task).to_owned()),
            Rule::Form(ours) => return self.form(key, ours),
            Rule::By(rule) => rule(self, value),
        };
        self.new.tell(key, outcome, note);
    }

    /// Returns an old property's value, unless it is blank.
    pub(super) fn given(&self, key: &str) -> Option<&'a str> {
        self.old.get(key).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    pub(super) fn mapped(&mut self, key: &str, value: &str) -> (PropertyOutcome, String) {
        self.new.set(key, value);
        (PropertyOutcome::Mapped, key.to_owned())
    }

    pub(super) fn changed(
        &mut self,
        key: &str,
        value: &str,
        how: &str,
    ) -> (PropertyOutcome, String) {
        self.new.set(key, value);
        (PropertyOutcome::Changed, format!("{key}: {how}"))
    }

    pub(super) fn chosen(
        &mut self,
        key: &str,
        values: &[(&str, &str)],
        value: &str,
    ) -> (PropertyOutcome, String) {
        let is_match = |old: &str| old.eq_ignore_ascii_case(value.trim());
        let Some((_, new)) = values.iter().find(|(olds, _)| olds.split(' ').any(is_match)) else {
            return (PropertyOutcome::Manual, format!("this value has no equivalent; see {key}"));
        };
        self.new.set(key, new);
        (PropertyOutcome::Mapped, format!("{key}={new}"))
    }

    /// Reports that a property's record format differs in Highwater. Without `--accept-forms`, this
    /// is reported as manual work, because the new format would break unprepared consumers.
    pub(super) fn form(&mut self, key: &str, ours: &str) {
        match self.terms.accepts_forms {
            true => self.new.tell(key, PropertyOutcome::Changed, ours),
            false => self.new.tell(
                key,
                PropertyOutcome::Manual,
                format!("{ours}; use --accept-forms when consumers are ready"),
            ),
        }
    }
}

/// Returns true if a rule's property name matches `key`. A trailing `*` matches any suffix.
fn matches_key(name: &str, key: &str) -> bool {
    name.strip_suffix('*').map_or(name == key, |head| key.starts_with(head))
}

/// Translates `heartbeat.interval.ms` of either connector, where the default 0 disables heartbeats.
pub(super) fn heartbeat(it: &mut Translator<'_>, value: &str) -> (PropertyOutcome, String) {
    match value.trim() {
        "0" => (
            PropertyOutcome::Dropped,
            "heartbeats stay enabled, because they advance the position while the database is idle"
                .to_owned(),
        ),
        _ => it.mapped("cdc.heartbeat.interval.ms", value),
    }
}

/// Translates the age above which a transaction is discarded. A value below 1 means no limit.
pub(super) fn discarded_after(
    it: &mut Translator<'_>,
    millis: Option<i64>,
) -> (PropertyOutcome, String) {
    match millis {
        None => {
            (PropertyOutcome::Manual, "is not a number; see cdc.transaction.max.age.ms".to_owned())
        }
        Some(..=0) => (PropertyOutcome::Dropped, "transaction age is not limited".to_owned()),
        Some(millis) => {
            it.new.set("cdc.transaction.max.age.action", "discard");
            let how = "an older transaction is discarded, and the task stops if that transaction commits \
                 (CDC-7001)";
            it.changed("cdc.transaction.max.age.ms", &millis.to_string(), how)
        }
    }
}
