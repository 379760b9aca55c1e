//! The configuration keys that [`SourceSettings`](super::SourceSettings) reads.

use highwater_connector::{ConfigDef, ConfigKey, Importance, KeyType, keys};

use crate::debezium::keys::{self as debezium, Ignored, Restricted};
use crate::settings::{RECORD_LIMIT, topic_keys};

/// Builds a source's full configuration definition from its `own` keys and the keys that all
/// sources share. An own key overrides a shared key of the same name.
///
/// `restricted` and `ignored` list the Debezium keys that this source supports only partly or
/// ignores.
pub fn definition(
    own: Vec<ConfigKey>,
    restricted: &[Restricted],
    ignored: &[Ignored],
) -> ConfigDef {
    let all = [
        own,
        source_keys(),
        debezium::unimplemented(restricted, ignored),
        vec![crate::skip::KEY],
        topic_keys(),
        debezium::common(),
        debezium::unimplemented(debezium::RESTRICTED, debezium::IGNORED),
    ];
    let mut keys: Vec<ConfigKey> = Vec::new();
    for key in all.concat() {
        if keys.iter().all(|known| known.name != key.name) {
            keys.push(key);
        }
    }
    ConfigDef::new(keys)
}

/// Returns all configuration keys of which a source supports only some values.
///
/// The result is the source's `own` list plus the list that all sources share. A shared entry is
/// left out if its key is in `own` or `ignored`.
pub fn restricted(own: &[Restricted], ignored: &[Ignored]) -> Vec<Restricted> {
    let is_own = |name: &str| {
        own.iter().any(|(key, ..)| *key == name)
            || ignored.iter().any(|(keys, _)| keys.contains(&name))
    };
    let shared = debezium::RESTRICTED.iter().filter(|(key, ..)| !is_own(key));
    own.iter().chain(shared).copied().collect()
}

fn source_keys() -> Vec<ConfigKey> {
    use Importance::{High, Low, Medium};
    use KeyType::{Boolean, Choice, Int, List, String};
    const MODES: &[&str] = &["initial", "initial_only", "always", "when_needed", "no_data"];
    keys! {
        /// Name of the trail topic, or the prefix of per-table topic names. Also the logical server name in
        /// offsets and records. At most 200 letters, digits, '.', '_' and '-'.
        "topic.prefix": String, None, High;
        /// Regular expressions for the tables to capture, separated by commas. Empty: all tables.
        "table.include.list": List, Some(""), High;
        /// Regular expressions for the tables to leave out. It cannot be combined with table.include.list.
        "table.exclude.list": List, Some(""), Medium;
        /// Operations that are not delivered, separated by commas: c (insert), u (update), d (delete), t
        /// (truncate), or none.
        "skipped.operations": List, Some("none"), Low;
        /// initial: each table is read when it becomes captured. initial_only: the connector stops reading
        /// when that is done. when_needed: as initial, and a lost position causes a new snapshot. always: as
        /// when_needed, and the tables are read at every start. no_data: tables are read only on request.
        "snapshot.mode": Choice(MODES), Some("initial"), High;
        /// Rows in one chunk of a snapshot. A chunk also ends at 16 MB.
        "incremental.snapshot.chunk.size": Int { min: 1, max: 1_000_000 }, Some("10000"), Low;
        /// The response when a table's contents change without row events. snapshot: the table is read
        /// again. warn: the status reports the table as stale. fail: the task stops. Empty: snapshot, or
        /// warn with snapshot.mode no_data or with transforms.
        "table.change.handling.mode": Choice(&["", "snapshot", "warn", "fail"]), Some(""), Medium;
        /// Whether every consumer of the trail follows table ids, as the SQL sink does. A renamed table is
        /// then not read again under its new name. It has no effect on per-table topics.
        "consumers.follow.ids": Boolean, Some("false"), Low;
        /// With converters: the placeholder for a value that the database did not send. The hw.states header
        /// lists the affected columns.
        "unavailable.value.placeholder": String, Some("__debezium_unavailable_value"), Low;
        /// Largest record in bytes, with key and headers. A larger one stops the task, unless errors.tolerance
        /// is all. The trail is created with this limit.
        RECORD_LIMIT: Int { min: 1_024, max: 1 << 30 }, Some("10485760"), Medium;
    }
    .into()
}
