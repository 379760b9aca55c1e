//! Saves the definitions of the old MySQL database's triggers in that database, before they are dropped
//! for the way back (the pipeline from the new database to the old one).

use highwater_pipeline_traits::endpoint::{Endpoint, STATEMENT_TIMEOUT};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::Reversal;
use highwater_pipeline_traits::text::safe;
use highwater_verify::{Cause, Database, Engine};
use serde::{Deserialize, Serialize};

use crate::checks::stored::document::StoredDocument;
use crate::checks::stored::has_table;
use crate::definitions::split_definer;
use crate::shared::sql::bookkeeping::{Document, TABLES};
use crate::shared::target::mysql_registry_definition;

const ENGINE: Engine = Engine::MySql;

/// Triggers of one event fire in the order of their creation.
const IN_FIRING_ORDER: &str = "SELECT trigger_name, event_object_table, \
    CONCAT_WS(' ', action_timing, event_manipulation, action_statement) \
    FROM information_schema.triggers WHERE trigger_schema = DATABASE() ORDER BY action_order, 1";

/// A trigger with the settings under which it was created.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct SavedTrigger {
    pub(super) name: String,
    pub(super) table: String,
    /// The time, the event and the body, which are the same in a copy of the trigger.
    action: String,
    sql_mode: String,
    collation: String,
    pub(super) definition: String,
}

impl SavedTrigger {
    pub(super) fn acts_like(&self, other: &Self) -> bool {
        self.name == other.name && self.table == other.table && self.action == other.action
    }

    /// Returns true if both fire at the same time and event of one table, so that their order matters.
    fn fires_with(&self, other: &Self) -> bool {
        self.table == other.table
            && self.action.split(' ').take(2).eq(other.action.split(' ').take(2))
    }

    /// Returns the statement that must precede the definition in its session.
    pub(super) fn session_settings(&self) -> String {
        let sql_mode = ENGINE.literal(&self.sql_mode);
        let collation = ENGINE.literal(&self.collation);
        format!("SET sql_mode = {sql_mode}, collation_connection = {collation}")
    }

    /// Returns the definition without its definer, if that is root. The user who runs it then becomes
    /// the definer. Other definers are kept, because that user may have more rights than they do.
    pub(super) fn without_root(&self) -> Option<String> {
        let (definer, definition) = split_definer(&self.definition)?;
        // Under ANSI_QUOTES, the definition has double quotes.
        let is_root = definer.starts_with("`root`@") || definer.starts_with("\"root\"@");
        is_root.then_some(definition)
    }

    /// Returns a script for the `mysql` client that creates the trigger. Its lines are not indented and
    /// keep their tabs, because they may be inside a string.
    pub(super) fn script(&self) -> String {
        let settings = self.session_settings();
        let script = format!(
            "SET NAMES utf8mb4;\n{settings};\nDELIMITER ;;\n{}\n;;\nDELIMITER ;",
            self.definition
        );
        script.lines().map(safe_with_tabs).collect::<Vec<_>>().join("\n")
    }

    /// Returns true if [`Self::script`] has the definition unchanged.
    pub(super) fn has_exact_script(&self) -> bool {
        self.script().contains(&self.definition)
    }
}

/// Escapes every control character except the tab.
fn safe_with_tabs(line: &str) -> String {
    line.split('\t').map(safe).collect::<Vec<_>>().join("\t")
}

/// Lists the `existing` triggers that fire before one which they used to follow. Both lists are in firing order.
pub(super) fn premature<'a>(saved: &[SavedTrigger], existing: &'a [SavedTrigger]) -> Vec<&'a str> {
    let mut names = Vec::new();
    for (at, trigger) in existing.iter().enumerate() {
        let Some(place) = saved.iter().position(|it| it.name == trigger.name) else { continue };
        let mut later = existing[at + 1..].iter().filter(|it| it.fires_with(trigger));
        if later.any(|other| saved[..place].iter().any(|it| it.name == other.name)) {
            names.push(trigger.name.as_str());
        }
    }
    names
}

/// Reads the triggers that exist now.
pub(super) async fn existing(database: &mut Database) -> Result<Vec<SavedTrigger>, CommandError> {
    let mut triggers = Vec::new();
    let rows = database.rows(IN_FIRING_ORDER).await?;
    for [name, table, action] in rows.into_iter().flat_map(<[String; 3]>::try_from) {
        let sql = format!("SHOW CREATE TRIGGER {}", ENGINE.quoted(&name));
        let shown = match database.rows(&sql).await {
            // MariaDB also lists triggers that the user may neither read nor drop.
            Err(error) if error.cause == Cause::Denied => continue,
            rows => rows?.concat(),
        };

        if let Some([_, sql_mode, definition, _, collation]) = shown.first_chunk().cloned() {
            triggers.push(SavedTrigger { name, table, action, sql_mode, collation, definition });
        }
    }
    Ok(triggers)
}

/// The rows have the pipeline's name instead of its sink's, so that they outlive the sink.
const fn document(way_back: &str) -> StoredDocument<'_> {
    StoredDocument { document: Document::Triggers, sink: way_back }
}

pub(super) async fn saved(
    old: &mut Database,
    way_back: &str,
) -> Result<Vec<SavedTrigger>, CommandError> {
    Ok(document(way_back).read(old).await?.unwrap_or_default())
}

/// Saves the triggers that `plan` drops. `old` is a session of `login`.
pub(super) async fn save(
    old: &mut Database,
    login: &Endpoint,
    plan: &Reversal,
) -> Result<(), CommandError> {
    let mut triggers = existing(old).await?;
    triggers.retain(|trigger| plan.triggers.contains(&trigger.name));

    // An interrupted run has saved all triggers before it dropped the first.
    let earlier = saved(old, &plan.name).await?;
    if earlier == triggers || !earlier.is_empty() && triggers.len() < plan.triggers.len() {
        return Ok(());
    }

    if !has_table(old, TABLES).await? {
        let is_mariadb = old.value("SELECT VERSION()").await?.contains("MariaDB");
        let sql = mysql_registry_definition(is_mariadb);
        login.connect_writable(STATEMENT_TIMEOUT).await?.rows(&sql).await?;
    }
    document(&plan.name).store(login, &triggers).await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trigger(name: &str, event: &str) -> SavedTrigger {
        SavedTrigger {
            name: name.into(),
            table: "a".into(),
            action: format!("{event} SET @{name} = 1"),
            sql_mode: String::new(),
            collation: String::new(),
            definition: String::new(),
        }
    }

    #[test]
    fn only_triggers_of_one_event_can_be_out_of_order() {
        for (event, expected) in [("BEFORE INSERT", vec!["b"]), ("AFTER INSERT", vec![])] {
            let saved = [trigger("a", "BEFORE INSERT"), trigger("b", event)];
            assert_eq!(premature(&saved, &[saved[1].clone(), saved[0].clone()]), expected);
            assert!(premature(&saved, &saved).is_empty());
        }
    }

    #[test]
    fn a_script_is_exact_unless_it_would_need_a_control_character() {
        for (text, is_exact) in [("a\n\té", true), ("a\r\nb", false), ("a\x1b", false)] {
            let definition = format!("CREATE TRIGGER t SET NEW.b = '{text}'");
            let trigger = SavedTrigger { definition, ..trigger("t", "BEFORE INSERT") };
            assert_eq!(trigger.has_exact_script(), is_exact, "{text:?}");
        }
    }

    #[test]
    fn only_root_is_replaced_as_the_definer() {
        const BODY: &str = "TRIGGER t BEFORE INSERT ON a FOR EACH ROW SET NEW.b = ' DEFINER=x'";

        for (definer, is_replaced) in [
            ("`root`@`localhost`", true),
            (r#""root"@"%""#, true),
            ("`rds_app`@`%`", false),
            ("`rooter`@`%`", false),
            ("`shop`@`root`", false),
        ] {
            let definition = format!("CREATE DEFINER={definer} {BODY}");
            let trigger = SavedTrigger { definition, ..trigger("t", "BEFORE INSERT") };
            let expected = is_replaced.then(|| format!("CREATE {BODY}"));
            assert_eq!(trigger.without_root(), expected, "{definer}");
        }
    }
}
