//! The forms in which an advice leaves its process: two members of a JSON object, or a task's fact.
//!
//! A text that arrives without steps, or with steps that this release does not know, is plain text.

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value, json};

use super::{Advice, AdviceStep};
use crate::Fact;

/// The fact with the steps of a task's warnings, as one JSON object on each line.
pub const STEPS_FACT: &str = "advised";

/// The most steps in that fact. Further steps are shown as plain text.
const MAX_FACT_STEPS: usize = 200;

/// An advice as the members of an object. A struct includes it with `#[serde(flatten)]`.
#[derive(Serialize, Deserialize)]
struct Members {
    #[serde(rename = "do")]
    text: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    advised: Vec<Value>,
}

impl Serialize for Advice {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Members { text: Some(self.to_string()), advised: self.advised() }.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Advice {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Members { text, advised } = Members::deserialize(deserializer)?;
        Ok(Self::received(text.unwrap_or_default(), &advised))
    }
}

impl Advice {
    /// Returns the steps as the member `advised` has them.
    pub fn advised(&self) -> Vec<Value> {
        self.steps().map(|step| json!(step)).collect()
    }

    /// Joins a text with the member `advised` that arrived beside it.
    pub fn received(text: impl Into<String>, advised: &[Value]) -> Self {
        Self::new(text, advised.iter().filter_map(|step| AdviceStep::deserialize(step).ok()))
    }

    /// Reads the advice of an error, a hold or a finding.
    pub fn in_object(object: &Value) -> Self {
        Self::deserialize(object).unwrap_or_default()
    }

    /// Returns an error, a hold or a finding with this advice instead of its own.
    pub fn set_in(&self, mut object: Value) -> Value {
        if let (Value::Object(all), Value::Object(own)) = (&mut object, json!(self)) {
            all.shift_remove("advised");
            all.extend(own);
        }
        object
    }

    /// Adds the steps to a task's facts, beside a fact that has the text.
    pub fn add_steps_to(&self, facts: &mut Vec<Fact>) {
        for step in self.advised() {
            let line = step.to_string();
            match facts.iter_mut().find(|(name, _)| *name == STEPS_FACT) {
                Some((_, lines)) if lines.lines().count() >= MAX_FACT_STEPS => return,
                Some((_, lines)) if lines.lines().any(|known| known == line) => {}
                Some((_, lines)) => lines.extend(["\n", &line]),
                None => facts.push((STEPS_FACT, line)),
            }
        }
    }

    /// Joins a text from a task's facts with those steps of [`STEPS_FACT`] that it contains.
    pub fn in_facts<'a>(text: &str, steps: impl IntoIterator<Item = &'a str>) -> Self {
        let all = steps.into_iter().flat_map(parse_fact);
        Self::new(text, all.filter(|step| text.contains(&step.text)))
    }

    /// Does the same as [`Self::of`] for all facts of a task.
    pub fn name_connector_in(facts: &mut Vec<Fact>, connector: &str) {
        let steps: Vec<_> = facts.extract_if(.., |(name, _)| *name == STEPS_FACT).collect();
        for (_, text) in facts.iter_mut() {
            *text = Self::from(&*text).of(connector).to_string();
        }

        let steps = steps.iter().flat_map(|(_, lines)| parse_fact(lines));
        Self::new("", steps).of(connector).add_steps_to(facts);
    }
}

fn parse_fact(lines: &str) -> impl Iterator<Item = AdviceStep> {
    lines.lines().filter_map(|line| serde_json::from_str(line).ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::advice;
    use crate::remedy::{Action, OffsetEdit, RESTART, RESTART_TASK};
    use crate::text::hide_row_data;

    fn example() -> Advice {
        let edit = OffsetEdit::resume_at_scn(7).partition("p", "a'\"\\").because("lost");
        advice!("<sql>GRANT \"a\"\nTO b</sql>; {edit}; {RESTART_TASK}: {RESTART}")
    }

    #[test]
    fn an_object_keeps_the_steps_beside_the_text() {
        let object = example().set_in(json!({ "code": "X", "do": "old", "advised": [1] }));

        assert_eq!(object["do"], example().as_str());
        assert_eq!(Advice::in_object(&object), example());
        assert_eq!(Advice::from("wait").set_in(object), json!({ "code": "X", "do": "wait" }));
    }

    #[test]
    fn an_old_record_and_an_unknown_step_are_plain_text() {
        let text = "highwater connector restart a";
        let unknown = json!({ "text": text, "kind": "future" });

        for object in [json!({ "do": text }), json!({ "do": text, "advised": [unknown] })] {
            assert_eq!(Advice::in_object(&object), Advice::from(text));
        }
    }

    #[test]
    fn facts_keep_the_steps_for_any_connector_name() {
        let name = "a'\"\\ b";
        let mut facts = vec![("warnings", example().to_string())];
        example().add_steps_to(&mut facts);
        example().add_steps_to(&mut facts);
        Advice::name_connector_in(&mut facts, name);

        assert_eq!(Advice::in_facts(&facts[0].1, [&*facts[1].1]), example().of(name));
        assert_eq!(facts[1].1.lines().count(), 4);
    }

    #[test]
    fn the_row_of_a_skip_is_hidden_in_its_step_too() {
        let skip = Action::Skip { row: "private".to_owned(), reason: "large".to_owned() };
        let hidden = hide_row_data(&json!(Advice::from(skip)).to_string());

        assert!(!hidden.contains("private"), "{hidden}");
        assert_eq!(serde_json::from_str::<Advice>(&hidden).unwrap().actions().count(), 1);
    }
}
