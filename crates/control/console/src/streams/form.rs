//! Converts between a stream's configuration and its form. Attributes without a field keep their
//! stored values. No I/O.

use highwater_pipeline_traits::text::items;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::rule_form::{MaskForm, RuleForm, TestForm, groups, set};
use super::values::Kind;
use crate::edit::with_unix_newlines;
use crate::visit::text;

const TYPED_VALUES: &str = "/encoding/json/typedValues";

/// The attributes of a stored stream that have one field each.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct StreamAttributes {
    description: String,
    quality_of_service: Option<String>,
    cloud_events_format: bool,
    require_grants: bool,
}

/// The fields of a stream's form, as they were typed.
#[derive(Serialize)]
pub(super) struct StreamForm {
    pub(super) name: String,
    pub(super) topic: String,
    partition: String,
    description: String,
    /// The description that the form showed at first, as the browser returns it.
    shown_description: String,
    quality: String,
    typed_values: bool,
    cloud_events: bool,
    require_grants: bool,
    rules: Vec<RuleForm>,
    masks: Vec<MaskForm>,
    /// The ID of the field that has the focus.
    focus: String,
}

impl StreamForm {
    /// Returns the form of a stored stream, or an empty one for null.
    pub(super) fn of(stored: &Value) -> Self {
        let attributes = StreamAttributes::deserialize(stored).unwrap_or_default();
        let or_blank = |list: &Value| match items(list) {
            [] => vec![Value::Null],
            all => all.to_vec(),
        };

        Self {
            name: String::new(),
            topic: String::new(),
            partition: String::new(),
            description: attributes.description.clone(),
            shown_description: attributes.description,
            quality: attributes.quality_of_service.unwrap_or_else(|| "exactlyOnce".to_owned()),
            typed_values: has_typed_values(stored),
            cloud_events: attributes.cloud_events_format,
            require_grants: attributes.require_grants,
            rules: or_blank(&stored["rules"]).iter().map(RuleForm::of).collect(),
            masks: or_blank(&stored["masks"]).iter().map(MaskForm::of).collect(),
            focus: if stored.is_null() { "name" } else { "" }.to_owned(),
        }
    }

    pub(super) fn read(fields: &Map<String, Value>) -> Self {
        let field = |name: &str| with_unix_newlines(text(fields, name));
        let flag = |name: &str| !text(fields, name).is_empty();
        Self {
            name: field("name").trim().to_owned(),
            topic: field("topic").trim().to_owned(),
            partition: field("partition"),
            description: field("description"),
            shown_description: field("shown_description"),
            quality: field("quality"),
            typed_values: flag("typed_values"),
            cloud_events: flag("cloud_events"),
            require_grants: flag("require_grants"),
            rules: groups(fields, "rule", "action", |prefix| RuleForm::read(fields, prefix)),
            masks: groups(fields, "mask", "column", |prefix| MaskForm::read(fields, prefix)),
            focus: String::new(),
        }
    }

    /// Adds or removes a group of fields, for a button such as `remove-rule.2`.
    pub(super) fn press(&mut self, button: &str) {
        let (button, index) = button.split_once('.').unwrap_or((button, "0"));
        let index: usize = index.parse().unwrap_or(usize::MAX);
        self.focus = match button {
            "add-rule" => {
                self.rules.push(RuleForm::of(&Value::Null));
                format!("rule.{}.action", self.rules.len() - 1)
            }
            "add-mask" => {
                self.masks.push(MaskForm::default());
                format!("mask.{}.table", self.masks.len() - 1)
            }
            "add-test" if index < self.rules.len() => {
                let tests = &mut self.rules[index].tests;
                tests.push(TestForm::default());
                format!("rule.{index}.test.{}.column", tests.len() - 1)
            }
            "remove-rule" if index < self.rules.len() => {
                self.rules.remove(index);
                "add-rule".to_owned()
            }
            "remove-mask" if index < self.masks.len() => {
                self.masks.remove(index);
                "add-mask".to_owned()
            }
            "preview" => "preview".to_owned(),
            _ => String::new(),
        };
    }

    /// Returns the `stored` configuration with the form's values, or a new one for null.
    pub(super) fn config(&self, stored: &Value) -> Result<Value, String> {
        let mut config = stored.clone();
        if stored.is_null() {
            config["source"] = match self.partition.trim() {
                "" => json!({ "trail": self.topic }),
                partition => {
                    json!({ "topic": self.topic, "partition": Kind::Operand.parse(partition)? })
                }
            };
        }

        if self.description != self.shown_description {
            let description = Some(&self.description).filter(|it| !it.is_empty());
            set(&mut config, "description", json!(description));
        }

        config["qualityOfService"] = self.quality.as_str().into();
        config["cloudEventsFormat"] = self.cloud_events.into();
        set(&mut config, "requireGrants", json!(self.require_grants.then_some(true)));
        if self.typed_values != has_typed_values(stored) {
            config["encoding"]["json"]["typedValues"] = self.typed_values.into();
        }

        set(&mut config, "rules", list("rule", self.rules.iter().map(RuleForm::rule))?);
        set(&mut config, "masks", list("mask", self.masks.iter().map(MaskForm::mask))?);
        Ok(config)
    }
}

fn has_typed_values(config: &Value) -> bool {
    config.pointer(TYPED_VALUES) == Some(&Value::Bool(true))
}

/// Collects the rules or masks that are not empty. An error names the number of its item.
fn list(
    noun: &str,
    all: impl Iterator<Item = Result<Option<Value>, String>>,
) -> Result<Value, String> {
    let numbered = all
        .enumerate()
        .map(|(index, item)| item.map_err(|why| format!("{noun} {}: {why}", index + 1)));
    numbered.filter_map(Result::transpose).collect()
}

/// Returns the merge patch that turns the `stored` configuration into the form's.
pub(super) fn patch(stored: &Value, config: &Value) -> Map<String, Value> {
    let edited =
        ["description", "qualityOfService", "cloudEventsFormat", "requireGrants", "rules", "masks"];
    let changed = edited.into_iter().filter(|name| stored[name] != config[name]);
    let mut patch: Map<_, _> =
        changed.map(|name| (name.to_owned(), config[name].clone())).collect();
    if has_typed_values(stored) != has_typed_values(config) {
        patch.insert(
            "encoding".to_owned(),
            json!({ "json": { "typedValues": has_typed_values(config) } }),
        );
    }
    patch
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_patch_has_only_the_edited_attributes() {
        let stored = json!({
            "description": "a\r\nb", "source": { "trail": "t" }, "qualityOfService": "atMostOnce",
            "bufferSize": 131_072, "cloudEventsFormat": false, "requireGrants": true,
            "masks": [{ "table": "*", "column": "c", "keepLast": 2 }],
            "encoding": { "json": { "model": "row" } },
        });
        let mut form = StreamForm::of(&stored);
        assert_eq!(form.config(&stored).as_ref(), Ok(&stored));
        form.press("remove-mask.0");
        form.typed_values = true;
        let expected = json!({ "masks": null, "encoding": { "json": { "typedValues": true } } });
        assert_eq!(Value::from(patch(&stored, &form.config(&stored).unwrap())), expected);
    }
}
