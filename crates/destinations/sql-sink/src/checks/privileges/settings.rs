//! Compares the settings and locales of two PostgreSQL databases. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use highwater_pipeline_traits::kind::Impact;
use highwater_verify::Engine;

use super::roles::{Involved, Roles, is_superuser, quoted};
use super::{Fix, PrivilegeScope};

const ENGINE: Engine = Engine::Postgres;

/// The settings that freeze a database for the cut-over, or that only a sink needs.
const IGNORED: [&str; 3] =
    ["default_transaction_read_only", "transaction_read_only", "session_replication_role"];

/// The settings that name a part of the server. A missing library would prevent every login.
const OF_SERVER: [&str; 5] = [
    "default_tablespace",
    "temp_tablespaces",
    "local_preload_libraries",
    "session_preload_libraries",
    "dynamic_library_path",
];

/// The settings that change what a statement means or returns.
const SEMANTIC: [&str; 14] = [
    "search_path",
    "role",
    "TimeZone",
    "DateStyle",
    "IntervalStyle",
    "bytea_output",
    "default_text_search_config",
    "default_transaction_isolation",
    "lc_monetary",
    "lc_numeric",
    "lc_time",
    "row_security",
    "standard_conforming_strings",
    "transform_null_equals",
];

/// A setting of one of the target's roles, or of all roles if `role` is empty.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct RoleSettingKey<'a> {
    role: &'a str,
    name: &'a str,
}

pub(super) fn fixes(
    roles: &Roles<'_>,
    involved: &Involved<'_>,
    scope: &PrivilegeScope,
) -> Vec<Fix> {
    let Roles { source, target, .. } = roles;

    // Each setting's value in the source and in the target.
    let mut values = BTreeMap::<RoleSettingKey<'_>, [Option<&str>; 2]>::new();
    for setting in &source.settings {
        let role = roles.mapped(&setting.role);
        if setting.role.is_empty() || involved.all.contains(&*setting.role) && roles.exists(role) {
            let value =
                if setting.name == "role" { roles.mapped(&setting.value) } else { &setting.value };
            values.entry(RoleSettingKey { role, name: &setting.name }).or_default()[0] =
                Some(value);
        }
    }

    let names: BTreeSet<_> = involved.all.iter().map(|it| roles.mapped(it)).chain([""]).collect();
    for setting in target.settings.iter().filter(|setting| names.contains(&*setting.role)) {
        let key = RoleSettingKey { role: &setting.role, name: &setting.name };
        // A service chooses some settings of its first user.
        let is_preset =
            target.service.is_some() && setting.role == target.user && !setting.is_local;
        if !is_preset || values.contains_key(&key) {
            values.entry(key).or_default()[1] = Some(&setting.value);
        }
    }

    let differing = values
        .iter()
        .filter(|(key, [wanted, actual])| wanted != actual && !IGNORED.contains(&key.name));
    let mut fixes: Vec<_> = differing.map(|(key, both)| fix(roles, scope, *key, *both)).collect();

    // A setting that neither database overrides can still differ, through the servers' configurations.
    for name in SEMANTIC {
        let is_set = [source, target].iter().any(|side| {
            side.settings.iter().any(|it| it.name == name && ["", &side.user].contains(&&*it.role))
        });
        if let [Some(wanted), Some(actual)] = [source, target].map(|side| side.session.get(name))
            && !is_set
            && normalized(wanted) != normalized(actual)
        {
            let key = RoleSettingKey { role: "", name };
            fixes.push(fix(roles, scope, key, [Some(wanted), Some(actual)]));
        }
    }

    if normalized(&source.locale) != normalized(&target.locale) {
        let what = format!(
            "has {} in the source and {} in the target, so text may sort and compare differently",
            source.locale, target.locale
        );
        fixes.push(Fix::manual("locale", what, Impact::Essential, Vec::new()));
    }
    fixes
}

/// Removes the differences between the spellings of one locale, or of UTC.
fn normalized(value: &str) -> String {
    match value {
        "Etc/UTC" | "GMT" => "utc".to_owned(),
        _ => value.to_lowercase().replace("utf-8", "utf8"),
    }
}

fn fix(
    roles: &Roles<'_>,
    scope: &PrivilegeScope,
    key: RoleSettingKey<'_>,
    values: [Option<&str>; 2],
) -> Fix {
    let RoleSettingKey { role, name } = key;
    let [wanted, actual] = values;
    let target = roles.target;
    let database = ENGINE.quoted(&target.name);
    let (label, alter) = match role {
        "" => (format!("setting {name}"), format!("ALTER DATABASE {database}")),
        _ => (
            format!("setting {name} of role {role}"),
            format!("ALTER ROLE {} IN DATABASE {database}", quoted(role)),
        ),
    };

    let mut sql = vec![match wanted {
        None if target
            .settings
            .iter()
            .any(|it| it.is_local && it.role == role && it.name == name) =>
        {
            format!("{alter} RESET {};", ENGINE.quoted(name))
        }
        None => {
            let role = if role.is_empty() { "ALL".to_owned() } else { quoted(role) };
            format!("ALTER ROLE {role} RESET {};", ENGINE.quoted(name))
        }
        Some(value) => format!("{alter} SET {} = {};", ENGINE.quoted(name), literals(name, value)),
    }];

    let is_path = name == "search_path";
    if is_path && !scope.has_own_path && ["", &target.user].contains(&role) {
        sql.push(relocation_statement(&target.user, &target.own_tables));
    }

    // Applications keep keys and tokens in settings of their own.
    let is_custom = name.contains('.');
    let [source_text, target_text] = values.map(|value| match value {
        None => "not set",
        Some(_) if is_custom => "a hidden value",
        Some(value) => value,
    });

    let is_relocated = scope.copies.iter().any(|(from, to)| from.schema != to.schema);
    let is_permitted = is_superuser(target, &target.user)
        || target.session.contains_key(name) && (!role.is_empty() || roles.controls(&target.owner));

    // These are left to an administrator. A value that the target already has was chosen on purpose.
    let needs_administrator = actual.is_some()
        || scope.is_shared()
        || OF_SERVER.contains(&name)
        || is_path && is_relocated
        || name == "role" && ["", &target.user].contains(&role);

    let matters = (is_custom || SEMANTIC.contains(&name)) && !(is_path && is_relocated);
    let impact = if matters { Impact::Essential } else { Impact::Minor };
    let what = format!("is {source_text} in the source, and {target_text} in the target");
    let mut fix =
        Fix::manual(&label, what, impact, sql).automatic_if(is_permitted && !needs_administrator);
    // The printed SQL would reveal the value.
    if is_custom && wanted.is_some() {
        fix.difference.sql.clear();
    }
    fix
}

/// Returns a stored value as SQL. A list of names needs one literal for each name.
fn literals(name: &str, value: &str) -> String {
    if name != "search_path" && name != "temp_tablespaces" && !name.ends_with("_libraries") {
        return ENGINE.literal(value);
    }

    let mut is_quoted = false;
    let items = value.split(|letter| {
        is_quoted ^= letter == '"';
        letter == ',' && !is_quoted
    });
    let literal = |item: &str| {
        let inner = item.strip_prefix('"').and_then(|item| item.strip_suffix('"'));
        ENGINE.literal(&inner.map_or_else(|| item.to_lowercase(), |it| it.replace("\"\"", "\"")))
    };
    items.map(str::trim).map(literal).collect::<Vec<_>>().join(", ")
}

/// Returns the statement that moves Highwater's tables to the start of the user's new search path.
///
/// The sink looks for them there. If it missed the cut-over's marker, a resumed sink would write to
/// the live database. An earlier statement of the same run may have moved them already, so they are
/// found by OID.
fn relocation_statement(user: &str, own_tables: &str) -> String {
    let [user, own_tables] = [user, own_tables].map(|text| ENGINE.literal(text));
    let body = format!(
        "DECLARE own regclass; earlier text := current_setting('search_path'); BEGIN \
         PERFORM set_config('search_path', replace(coalesce((SELECT substr(item, 13) \
         FROM pg_db_role_setting, unnest(setconfig) item WHERE item ~ '^search_path=' \
         AND (setrole = 0 OR pg_get_userbyid(setrole) = {user}) \
         AND setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database())) \
         ORDER BY setrole DESC, setdatabase DESC LIMIT 1), '\"$user\", public'), '\"$user\"', quote_ident({user})), true); \
         FOR own IN SELECT oid FROM pg_class WHERE oid = ANY ({own_tables}::oid[]) \
         LOOP EXECUTE format('ALTER TABLE %s SET SCHEMA %I', own, current_schema()); END LOOP; \
         PERFORM set_config('search_path', earlier, true); END"
    );
    format!("DO {};", ENGINE.literal(&body))
}
