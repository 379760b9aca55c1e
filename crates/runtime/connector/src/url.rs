//! The [`UrlForm`] trait, with which `highwater capture` turns a database URL into a connector.

use std::collections::BTreeMap;

/// The connector settings that are derived from a database URL.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct UrlSettings {
    /// The name of the database, which is also the connector's default name.
    pub database: String,
    /// The settings that connect to the database. They override those of an existing connector.
    pub connection: BTreeMap<String, String>,
    /// Whether the URL names several databases. Their changes cannot be written to one trail topic.
    pub has_several_databases: bool,
}

/// A source's URL syntax. No method contacts the database.
pub trait UrlForm: Send + Sync {
    /// Returns the accepted URL schemes, with the canonical one first. A scheme also serves as the
    /// `connector.class`, unless [`Self::defaults`] sets that key.
    fn schemes(&self) -> &'static [&'static str];

    /// Returns an example of the syntax, for error messages.
    fn syntax(&self) -> &'static str;

    /// Returns the environment variable that supplies a password which the URL omits.
    fn password_variable(&self) -> &'static str;

    /// Returns the configuration key that names the captured database. If the key's value is a
    /// list, its first item is the database.
    fn database_key(&self) -> &'static str;

    /// Translates a common configuration key, such as `database.password`, to this source's name
    /// for it. The default implementation returns `common` unchanged.
    fn key(&self, common: &'static str) -> &'static str {
        common
    }

    /// Returns the additional configuration keys that are needed to tell two databases apart,
    /// besides the host, the port and [`Self::database_key`]. The default is an empty list.
    fn identity_keys(&self) -> &'static [&'static str] {
        &[]
    }

    /// Parses a database URL into connector settings. `environment` looks up variables such as
    /// [`Self::password_variable`].
    ///
    /// # Errors
    /// Returns the reason that the URL is invalid, such as "it has no user". The text must not
    /// quote a password.
    fn settings(
        &self,
        url: &str,
        environment: &dyn Fn(&str) -> Option<String>,
    ) -> Result<UrlSettings, String>;

    /// Returns the settings that select `tables`, or the whole database if there are none. The
    /// names are in the database's own notation, and `*` stands for any text.
    fn table_settings(&self, database: &str, tables: &[String]) -> BTreeMap<String, String>;

    /// Returns the settings that a new connector with this name gets in addition to those of its
    /// URL.
    fn defaults(&self, _connector: &str) -> BTreeMap<String, String> {
        BTreeMap::new()
    }

    /// Returns a sentence that tells the user how long the database keeps changes while the
    /// connector is not running.
    fn retention_note(&self) -> &'static str;

    /// Returns true if the database keeps something for the connector, such as a replication slot,
    /// which [`SourceConnector::release`](crate::SourceConnector::release) frees. The default is
    /// false.
    fn needs_release(&self) -> bool {
        false
    }

    /// Returns the facts that pipelines need about the source. The default assumes nothing.
    fn kind(&self) -> &dyn SourceKind {
        &UnknownSource
    }
}

/// A cause of a finding to which a pipeline reacts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FindingCause {
    /// The database rejected the credentials.
    LoginRefused,
    /// A requested table cannot be captured.
    TableUnusable,
    /// The database keeps a position for a connector of this name, which the server does not know.
    /// The text tells the user of `highwater capture` how to continue.
    ForeignPosition(&'static str),
}

/// The key of a source's policy for automatic recovery.
pub const RECOVERY_POLICY: &str = "recovery.policy";

/// The reason why a source cannot resume, so that it must start over.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LostPosition {
    /// The database has discarded unread changes, and shows no break in its history.
    Expired,
    /// The database no longer keeps the connector's position, and cannot show what happened since.
    Missing,
    /// The database was restored, or may have been.
    HistoryChanged,
    /// The position belongs to another server, as it does after a major upgrade.
    OtherServer,
    /// Highwater's own log is older than the position, as it is after the restore of a backup.
    LogRestored,
}

impl LostPosition {
    /// Classifies the code of an error that has stopped a source of this kind.
    pub fn of(kind: &dyn SourceKind, code: &str) -> Option<Self> {
        if code == "LOG_BEHIND_OFFSETS" {
            Some(Self::LogRestored)
        } else {
            kind.lost_position(code)
        }
    }
}

/// Data of a captured table that a snapshot can lack, although no setting excludes it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SnapshotGap {
    /// The columns that the table's capture instance does not have.
    UncapturedColumns,
    /// The rows that the source's user may not read. They look like deleted ones.
    HiddenRows,
}

/// The facts that pipelines need about one kind of source.
pub trait SourceKind {
    /// Returns the product's name, for messages.
    fn product(&self) -> &'static str;

    /// Returns true if the crate `highwater-database` can connect to the source's URLs. Only then
    /// can its tables be listed, verified and cut over.
    fn is_queryable(&self) -> bool {
        false
    }

    /// Returns true if [`SourceConnector::definitions`](crate::SourceConnector::definitions) reads
    /// the source's catalog.
    fn has_definitions(&self) -> bool {
        false
    }

    /// Returns true if a copy can be verified and audited: through SQL, or through
    /// [`SourceConnector::row_reader`](crate::SourceConnector::row_reader).
    fn is_comparable(&self) -> bool {
        self.is_queryable()
    }

    /// Returns the place where a user finds the names of columns, if the checks before the start
    /// cannot report an excluded column that does not exist.
    fn unconfirmed_columns(&self) -> Option<&'static str> {
        None
    }

    /// Returns true if [`SourceConnector::definitions`](crate::SourceConnector::definitions) lists
    /// at least tables and columns. Only then can a list of excluded names be confirmed.
    fn lists_columns(&self) -> bool {
        self.has_definitions()
    }

    /// Returns true if a pipeline must name its tables, because it cannot capture all of them. Such
    /// a source answers [`Detail::Names`](crate::definitions::Detail::Names).
    fn needs_table_names(&self) -> bool {
        false
    }

    /// Classifies the error codes after which the source must start over.
    fn lost_position(&self, _code: &str) -> Option<LostPosition> {
        None
    }

    /// Returns true if a source with this stored offset has no position yet, so that no error can
    /// mean that its history has changed.
    fn lacks_position(&self, _offset: Option<&crate::SourceOffset>) -> bool {
        false
    }

    /// Returns true if, with this stored offset, the source reports [`LostPosition::Expired`] only
    /// after it has ruled out a restore.
    fn proves_history(&self, _offset: &crate::SourceOffset) -> bool {
        false
    }

    /// Returns the default time between the barriers that measure freshness. Returns `None` if a
    /// connector with these settings reads no changes, so that its barriers prove nothing.
    fn freshness_interval(&self, config: &crate::Config) -> Option<std::time::Duration> {
        (config.text("snapshot.mode") != "initial_only")
            .then_some(std::time::Duration::from_secs(30))
    }

    /// Returns a condition that every row meets, if the source can read a table again for one sink.
    fn repair_condition(&self) -> Option<&'static str> {
        self.is_queryable().then_some("TRUE")
    }

    /// Returns the condition that selects the rows with these keys, of which there are at most 100.
    /// Returns `None` if a repair must use SQL, or read the whole table.
    fn key_condition(&self, _keys: &[Vec<String>]) -> Option<String> {
        None
    }

    /// Returns the data that the source's snapshots can lack.
    fn snapshot_gap(&self) -> Option<SnapshotGap> {
        None
    }

    /// Returns true unless the values of a dropped column or table are out of reach once the source
    /// has passed the drop. A source that can be moved back in a log reads them again.
    fn can_reread_dropped_values(&self) -> bool {
        true
    }

    /// Classifies the error code of a finding.
    fn cause_of(&self, _code: &str) -> Option<FindingCause> {
        None
    }
}

struct UnknownSource;

impl SourceKind for UnknownSource {
    fn product(&self) -> &'static str {
        "this source"
    }
}

/// Returns the regular expression that matches only this name.
pub fn name_pattern(name: &str) -> String {
    let escape = |letter: char| r"\.+*?()|[]{}^$,".contains(letter).then_some('\\');
    name.chars().flat_map(|letter| escape(letter).into_iter().chain([letter])).collect()
}

/// Returns the regular expression for a name in which `*` stands for any text.
pub fn wildcard_pattern(name: &str) -> String {
    name.split('*').map(name_pattern).collect::<Vec<_>>().join(".*")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_wildcard_matches_other_names() {
        assert_eq!(name_pattern("a.b*,$"), r"a\.b\*\,\$");
        assert_eq!(wildcard_pattern("a.b*,$"), r"a\.b.*\,\$");
    }
}
