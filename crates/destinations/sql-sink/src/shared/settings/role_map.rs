//! The operator's mapping from the source's roles to the target's.

use std::collections::BTreeMap;

use highwater_verify::{Database, Engine};

/// The sink's setting.
pub(crate) const ROLE_MAP: &str = "schema.role.map";

/// The target's name of each role that gets another one.
#[derive(Clone, Default, Debug)]
pub(crate) struct RoleMap(pub(crate) BTreeMap<String, String>);

impl RoleMap {
    /// Parses `OLD=NEW,OLD=NEW`. An error is the rest of a sentence that starts with the key.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut names = BTreeMap::new();
        for item in text.split(',').filter(|item| !item.trim().is_empty()) {
            let (old, new) = item.split_once('=').unwrap_or_default();
            let [old, new] = [old, new].map(str::trim);
            if old.is_empty() || new.is_empty() {
                return Err("must have the form OLD=NEW,OLD=NEW".to_owned());
            }
            if [old, new].iter().any(|name| name.eq_ignore_ascii_case("public")) {
                return Err("cannot map PUBLIC, which stands for everybody".to_owned());
            }

            if names.insert(old.to_owned(), new.to_owned()).is_some() {
                return Err(format!("maps {old} twice"));
            }
        }
        Ok(Self(names))
    }

    /// Returns the setting for the opposite direction, unless two roles have one new name.
    pub(crate) fn inverted(&self) -> Option<String> {
        let back: BTreeMap<_, _> = self.0.iter().map(|(old, new)| (new, old)).collect();
        let items: Vec<_> = back.iter().map(|(new, old)| format!("{new}={old}")).collect();
        if back.len() == self.0.len() { Some(items.join(",")) } else { None }
    }

    /// Returns a warning for each name that its database lacks.
    pub(crate) async fn unknown(
        &self,
        source: &mut Database,
        target: &mut Database,
    ) -> Vec<String> {
        if source.engine != target.engine {
            return vec![format!("{ROLE_MAP} has no effect between different engines")];
        }

        let sql = match source.engine {
            Engine::Postgres => "SELECT rolname FROM pg_roles",
            Engine::MySql => "SELECT user, CONCAT(user, '@', host) FROM mysql.user",
        };

        let (old, new): (Vec<_>, Vec<_>) = self.0.iter().unzip();
        let mut warnings = Vec::new();
        for (side, database, names) in [("source", source, old), ("target", target, new)] {
            // The cut-over reports a user who may not read the accounts.
            let Ok(roles) = database.rows(sql).await.map(|rows| rows.concat()) else { continue };
            for name in names.into_iter().filter(|name| !roles.contains(name)) {
                warnings
                    .push(format!("{ROLE_MAP} names {name}, which is not a role of the {side}"));
            }
        }
        warnings
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Replaces the roles of the policies in the output of `pg_dump`.
    pub(crate) fn in_dump(&self, dump: String) -> String {
        if self.0.is_empty() {
            return dump;
        }
        // The end of an entry's header tells a policy from the same words in a routine's body.
        const START: &str = "\n--\n\nCREATE POLICY ";
        let mut parts = dump.split(START);
        let first = parts.next().unwrap_or_default().to_owned();
        parts.fold(first, |text, policy| text + START + &self.in_policy(policy))
    }

    /// Replaces the roles after `TO` in the text that follows `CREATE POLICY`, up to `USING`, `WITH` or `;`.
    fn in_policy(&self, policy: &str) -> String {
        let mut result = String::new();
        let mut rest = policy;
        let mut is_in_role_list = false;
        loop {
            // A word ends at a space, a comma or a semicolon outside quotes.
            let mut is_quoted = false;
            let end = rest.find(|letter| {
                is_quoted ^= letter == '"';
                !is_quoted && matches!(letter, ' ' | ',' | ';')
            });
            let (word, tail) = rest.split_at(end.unwrap_or(rest.len()));
            let inner = word.strip_prefix('"').and_then(|word| word.strip_suffix('"'));
            let name = inner.unwrap_or(word).replace("\"\"", "\"");
            let ends_role_list = matches!(word, "USING" | "WITH");
            match self.get(&name) {
                Some(new) if is_in_role_list && !ends_role_list => {
                    result += &quote_like_pg_dump(new)
                }
                _ => result += word,
            }

            if ends_role_list || tail.is_empty() || tail.starts_with(';') {
                return result + tail;
            }

            is_in_role_list |= word == "TO";
            result += &tail[..1];
            rest = &tail[1..];
        }
    }
}

/// Quotes a name only where `pg_dump` would, so that the two dumps can be compared.
fn quote_like_pg_dump(name: &str) -> String {
    const KEYWORDS: [&str; 7] =
        ["user", "group", "default", "all", "current_user", "current_role", "session_user"];
    let is_start = |letter: char| letter.is_ascii_lowercase() || letter == '_';
    let is_plain = name.starts_with(is_start)
        && name.chars().all(|letter| is_start(letter) || letter.is_ascii_digit())
        && !KEYWORDS.contains(&name);
    if is_plain { name.to_owned() } else { Engine::Postgres.quoted(name) }
}
