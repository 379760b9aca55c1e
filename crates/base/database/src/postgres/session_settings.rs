//! The settings that every PostgreSQL session of Highwater has, whatever the defaults of its server,
//! database and role are.
//!
//! Each kind of session adds its own `lock_timeout`, isolation level and search path.
//! `default_transaction_read_only` is not listed, because it freezes a database for a cut-over.

use tokio_postgres::Error;

use super::Session;
use super::pooler::{POOLED_PATH, Pooler};

/// The settings that change how a value or a definition is written as text, or read from it.
pub const FORMAT_SETTINGS: [(&str, &str); 11] = [
    ("DateStyle", "ISO"),
    ("IntervalStyle", "postgres"),
    ("TimeZone", "UTC"),
    ("extra_float_digits", "3"),
    ("bytea_output", "hex"),
    ("array_nulls", "on"),
    ("xmloption", "content"),
    ("xmlbinary", "base64"),
    ("quote_all_identifiers", "off"),
    ("standard_conforming_strings", "on"),
    ("transform_null_equals", "off"),
];

/// The settings that would end a statement or a session, or leave rows out of a result.
const LIFTED_LIMITS: [(&str, &str); 4] = [
    ("statement_timeout", "0"),
    ("idle_in_transaction_session_timeout", "0"),
    ("gin_fuzzy_search_limit", "0"),
    ("exit_on_error", "off"),
];

/// The limit on the time between transactions, which only a setting of the whole session lifts.
pub(crate) const IDLE_SESSION_TIMEOUT: &str = "idle_session_timeout";

/// A query for the `name` and `value` of the settings that depend on the server.
///
/// `idle_session_timeout` exists from release 14, and `transaction_timeout` from 17.
///
/// `lc_monetary` is set to `C` only if the current locale prints `money` with two fraction digits,
/// as `C` does. The server stores `money` as a count of the smallest currency unit, so a different
/// number of fraction digits would change the amounts.
pub const SERVER_DEPENDENT_SETTINGS: &str = "
    SELECT name, '0' AS value FROM unnest('{idle_session_timeout,transaction_timeout}'::text[]) name
    WHERE current_setting(name, true) IS NOT NULL
    UNION ALL SELECT 'lc_monetary', 'C' WHERE scale(1::money::numeric) = 2";

/// Returns the settings that every supported server has, and that a login can therefore send.
pub fn startup_settings() -> impl Iterator<Item = (&'static str, &'static str)> {
    FORMAT_SETTINGS.into_iter().chain(LIFTED_LIMITS)
}

/// All the settings for one server. No name or value needs quotes or escapes.
pub struct SessionSettings(Vec<(String, String)>);

impl SessionSettings {
    /// Asks a new session which settings apply to its server, and whether it leads through a pooler.
    /// Changes no setting.
    ///
    /// # Errors
    /// If the query fails.
    pub async fn read(session: &Session) -> Result<(Self, Option<Pooler>), Error> {
        let mut all: Vec<_> =
            startup_settings().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let mut pooler = None;
        for row in session.rows(&format!("{SERVER_DEPENDENT_SETTINGS}; {POOLED_PATH}")).await? {
            // The rows of the two queries differ in width. The second has one only with a pooler.
            match &row[..] {
                [name, value] => all.push((name.clone(), value.clone())),
                [path] => pooler = Some(Pooler::with_path(path)),
                _ => {}
            }
        }
        Ok((Self(all), pooler))
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.0.iter().any(|(own, _)| own == name)
    }

    /// Returns the statements that apply the settings. `command` is `SET` or `SET LOCAL`. Each
    /// statement ends with a semicolon.
    pub fn statements(&self, command: &str) -> String {
        let statements: Vec<_> =
            self.0.iter().map(|(name, value)| format!("{command} {name} = '{value}'; ")).collect();
        statements.concat()
    }

    /// Returns the settings in the notation of libpq's `options`.
    pub fn options(&self) -> String {
        let options: Vec<_> =
            self.0.iter().map(|(name, value)| format!("-c {name}={value}")).collect();
        options.join(" ")
    }
}
