//! Gives MySQL's views, routines and triggers the definers that they have in the source.
//!
//! The target's user creates them, so until the cut-over they run with that user's rights. MySQL
//! cannot alter the definer of a routine or a trigger, so those are created again. So are those that
//! have kept the database's former collation for their parameters and variables.

use std::collections::{BTreeMap, BTreeSet};

use highwater_pipeline_traits::kind::Impact;
use highwater_verify::{Cause, Database, Engine, Error, TableName};

use super::mysql::MySqlAccount;
use super::{Fix, PrivilegePlan, PrivilegeScope};
use crate::shared::settings::{ROLE_MAP, RoleMap};

const ENGINE: Engine = Engine::MySql;

/// Lists the routines, views and triggers. The fourth column groups the objects that are recreated together:
/// a table's triggers are one group, because they fire in the order of their creation.
const OBJECTS: [&str; 3] = [
    "SELECT routine_type, routine_name, definer, CONCAT(LOWER(routine_type), ' ', routine_name), database_collation, collation_connection
     FROM information_schema.routines WHERE routine_schema = DATABASE() AND routine_type IN ('FUNCTION', 'PROCEDURE') ORDER BY 1, 2",
    "SELECT 'VIEW', table_name, definer, CONCAT('view ', table_name), '', collation_connection FROM information_schema.views
     WHERE table_schema = DATABASE() ORDER BY 2",
    "SELECT 'TRIGGER', trigger_name, definer, CONCAT('the triggers of ', event_object_table), database_collation, collation_connection
     FROM information_schema.triggers WHERE trigger_schema = DATABASE() AND trigger_name NOT LIKE 'highwater_watch_%'
     ORDER BY event_object_table, action_order, trigger_name",
];

const TRIGGER_DEFINERS: &str = "SELECT trigger_schema, event_object_table, definer
    FROM information_schema.triggers WHERE trigger_schema = DATABASE() AND definer <> ''
    AND trigger_name NOT LIKE 'highwater_watch_%' ORDER BY action_order";

struct DefinedObject {
    keyword: String,
    name: String,
    definer: MySqlAccount,
    group: String,
    /// The collation that the database had when the object was created. Empty for a view.
    collation: String,
    /// The collation of the object's literals, from the session that created it.
    literals: String,
}

impl DefinedObject {
    /// `folds_names` tells whether the target stores the names of views in lower case.
    fn is_copy_of(&self, original: &Self, folds_names: bool) -> bool {
        let is_folded = folds_names && self.keyword == "VIEW";
        self.keyword == original.keyword
            && (self.name == original.name
                || is_folded && self.name == original.name.to_lowercase())
    }
}

async fn read(database: &mut Database) -> Result<Vec<DefinedObject>, Error> {
    let mut objects = Vec::new();
    for sql in OBJECTS {
        let rows = database.rows(sql).await?.into_iter().flat_map(<[String; 6]>::try_from);
        for [keyword, name, definer, group, collation, literals] in
            rows.filter(|row| !row[2].is_empty())
        {
            objects.push(DefinedObject {
                keyword,
                name,
                definer: MySqlAccount::parse(&definer),
                group,
                collation,
                literals,
            });
        }
    }
    Ok(objects)
}

/// Returns true if the user has a global privilege that allows naming another account as the definer.
async fn may_set_definer(target: &mut Database) -> Result<bool, Error> {
    Ok(target.rows("SHOW GRANTS").await?.concat().iter().any(|line| {
        let privileges = line.split_once(" ON *.* ").unwrap_or_default().0;
        let needed = ["ALL PRIVILEGES", "SUPER", "SET USER", "SET_USER_ID", "SET_ANY_DEFINER"];
        needed.iter().any(|name| privileges.contains(name))
    }))
}

/// Returns true for a definer whose rights the target's user replaces, as one administrator another's.
fn is_administrator(definer: &MySqlAccount, source_user: &MySqlAccount) -> bool {
    definer.is_built_in() || definer == source_user
}

/// Describes a group whose definer `is` (or will be) `actual` in place of `wanted`.
fn definer_fix(group: &str, is: &str, [actual, wanted]: [&MySqlAccount; 2], impact: Impact) -> Fix {
    let what = format!(
        "{is} {actual} in the target, and should be {wanted} (the account must exist, or be in the sink's \
         {ROLE_MAP}, and the user must be allowed to name definers)"
    );
    Fix::manual(&format!("definer of {group}"), what, impact, Vec::new())
}

impl PrivilegeScope {
    /// Lists the triggers that cannot get their definers. The target has none until its sink has stopped.
    pub(crate) async fn future_definers(
        &self,
        source: &mut Database,
        target: &mut Database,
    ) -> Result<Vec<Fix>, Error> {
        let source_user = MySqlAccount::parse(&source.value("SELECT CURRENT_USER()").await?);
        let target_user = MySqlAccount::parse(&target.value("SELECT CURRENT_USER()").await?);
        let mut nameable = BTreeSet::from([target_user.clone()]);
        if may_set_definer(target).await? {
            match target.rows("SELECT CONCAT(user, '@', host) FROM mysql.user").await {
                Err(error) if error.cause == Cause::Denied => {}
                rows => nameable.extend(rows?.iter().flatten().map(|it| MySqlAccount::parse(it))),
            }
        }

        let mut fixes = BTreeMap::new();
        let triggers = source.rows(TRIGGER_DEFINERS).await?;
        for [schema, table, definer] in triggers.into_iter().flat_map(<[String; 3]>::try_from) {
            let Some(copy) = self.copies.get(&TableName { schema, table }) else { continue };
            let wanted = MySqlAccount::parse(&definer).mapped(&self.roles);
            if !nameable.contains(&wanted) && !is_administrator(&wanted, &source_user) {
                let group = format!("the triggers of {}", copy.table);
                let fix =
                    definer_fix(&group, "will be", [&target_user, &wanted], Impact::Essential);
                fixes.entry(group).or_insert(fix);
            }
        }
        Ok(fixes.into_values().collect())
    }
}

/// Compares the definers and collations. `accounts` are the target's, if its user may list them.
/// `collation` is the target database's after the plan's earlier fixes.
pub(super) async fn compare(
    source: &mut Database,
    target: &mut Database,
    roles: &RoleMap,
    accounts: Option<&BTreeSet<MySqlAccount>>,
    collation: &str,
    plan: &mut PrivilegePlan,
) -> Result<(), Error> {
    let originals = read(source).await?;
    let copies = read(target).await?;
    let source_user = MySqlAccount::parse(&source.value("SELECT CURRENT_USER()").await?);
    let target_user = MySqlAccount::parse(&target.value("SELECT CURRENT_USER()").await?);
    let may_set_definer = may_set_definer(target).await?;
    let folds_names = target.value("SELECT @@lower_case_table_names").await? == "1";

    let original = |copy: &DefinedObject| {
        originals.iter().find(|source_object| copy.is_copy_of(source_object, folds_names))
    };
    let wanted = |copy: &DefinedObject| {
        original(copy).map_or_else(
            || copy.definer.clone(),
            |source_object| source_object.definer.mapped(roles),
        )
    };
    plan.notes.extend(copies.iter().filter_map(|copy| literals_note(original(copy)?, copy)));

    for group in copies.chunk_by(|first, second| first.group == second.group) {
        let mut pairs = group.iter().filter_map(|copy| Some((original(copy)?, copy)));
        if let Some((source_object, copy)) =
            pairs.find(|(source_object, copy)| source_object.collation != copy.collation)
        {
            let name = format!("collation of {}", copy.group);
            let what = format!(
                "is {} in the source, and {} in the target",
                source_object.collation, copy.collation
            );
            let mut fix = Fix::manual(&name, what, Impact::Essential, Vec::new());
            if source_object.collation == collation
                && group.iter().all(|copy| copy.definer == target_user)
            {
                recreate(target, group, |copy| copy.definer.clone(), &mut fix).await?;
                plan.fixes.push(fix);
            } else {
                plan.notes.push(fix.difference.text());
            }
        }

        let Some(copy) = group.iter().find(|copy| wanted(copy) != copy.definer) else { continue };
        let definer = wanted(copy);
        let actual = &copy.definer;

        let is_minor = is_administrator(&definer, &source_user);
        let impact = if is_minor { Impact::Minor } else { Impact::Essential };
        let mut fix = definer_fix(&copy.group, "is", [actual, &definer], impact);

        let exists = |copy: &DefinedObject| accounts.is_some_and(|all| all.contains(&wanted(copy)));
        if may_set_definer && *actual == target_user && group.iter().all(exists) {
            recreate(target, group, wanted, &mut fix).await?;
        }
        plan.fixes.push(fix);
    }
    Ok(())
}

/// Names an object whose literals ignore case in only one database.
fn literals_note(original: &DefinedObject, copy: &DefinedObject) -> Option<String> {
    if original.literals.ends_with("_ci") == copy.literals.ends_with("_ci") {
        return None;
    }

    Some(format!(
        "the literals of {} have the collation {} in the source, and {} in the target",
        copy.group, original.literals, copy.literals
    ))
}

/// Adds to `fix` the statements that create the objects of `group` again.
async fn recreate(
    target: &mut Database,
    group: &[DefinedObject],
    definer: impl Fn(&DefinedObject) -> MySqlAccount,
    fix: &mut Fix,
) -> Result<(), Error> {
    for copy in group {
        let sql = format!("SHOW CREATE {} {}", copy.keyword, ENGINE.quoted(&copy.name));
        let shown = target.rows(&sql).await?.concat();
        fix.statements.extend(recreate_statements(copy, &shown, &definer(copy)));
        fix.fallback.extend(recreate_statements(copy, &shown, &copy.definer));
    }
    Ok(())
}

/// Returns the statements that create an object again, from its row of `SHOW CREATE`.
fn recreate_statements(
    object: &DefinedObject,
    shown: &[String],
    definer: &MySqlAccount,
) -> Vec<String> {
    let [old, new] = [&object.definer, definer].map(|own| format!(" DEFINER={} ", own.quoted()));
    match (object.keyword.as_str(), shown) {
        ("VIEW", [_, sql, ..]) => vec![
            "SET sql_mode = ''".to_owned(),
            sql.replacen(&old, &new, 1).replacen("CREATE", "CREATE OR REPLACE", 1),
        ],
        (keyword, [_, mode, sql, ..]) if !sql.is_empty() => {
            // Under ANSI_QUOTES, the definition has other quotes.
            let old = if sql.contains(&old) { old } else { old.replace('`', "\"") };
            vec![
                format!("SET sql_mode = {}", ENGINE.literal(mode)),
                format!("DROP {keyword} IF EXISTS {}", ENGINE.quoted(&object.name)),
                sql.replacen(&old, &new, 1),
            ]
        }
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exact_literals_that_now_ignore_case_are_named() {
        let function = |literals: &str| DefinedObject {
            keyword: "FUNCTION".into(),
            name: "f".into(),
            definer: MySqlAccount::parse("app@%"),
            group: "function f".into(),
            collation: String::new(),
            literals: literals.into(),
        };
        let note = |literals| literals_note(&function(literals), &function("utf8mb4_general_ci"));
        assert!(note("utf8mb4_bin").unwrap().contains("function f"));
        assert_eq!(note("utf8mb3_general_ci"), None);
    }
}
