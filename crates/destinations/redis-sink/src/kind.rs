//! The URL schemes, the console's form and the plan's checks.
//!
//! A *plan* checks a destination before its sink is created or changed, and rejects a first copy that would
//! replace other data. A sink may write the keys that it has *reserved*, and those for which the operator has
//! given *consent* with `overwrite`. Both are recorded in Redis under the connector's name, so a new sink can
//! *inherit* them from a removed sink of the same name.

use async_trait::async_trait;
use highwater_connector::{Config, Problem, SinkTask};
use highwater_keyed_sink::keyed::{InvalidatingSink, Table, Template};
use highwater_keyed_sink::kind::{Access, Contents, Profile, Scheme, StoreKind, copy_task};
use highwater_pipeline_traits::kind::{Field, Form, Settings, setting};
use highwater_sink_task::CopyTask;
use highwater_sink_task::selection::Selection;

use crate::bookkeeping::NAMESPACE;
use crate::cache::RedisCache;
use crate::error::{self, Result};
use crate::ownership::Right;
use crate::scan;
use crate::server::{self, Eviction};
use crate::settings::{DEFINITION, EXPIRE, KEYS, MODE, Mode, RedisSettings};
use crate::store::RedisStore;

const DEFAULT_PORT: u16 = 6379;

const UNKNOWN_POLICY: &str = "the Redis user may run neither INFO nor CONFIG GET, so the eviction \
    policy cannot be checked. Under an allkeys policy, the copy loses rows until the audit reports them";
const UNKNOWN_RESTARTS: &str = "the Redis user may not run INFO, so a restart of Redis cannot be \
    recognised. Every start of the sink therefore deletes all keys that match the templates";

fn describe_key(key: &str) -> String {
    format!("key {key:.100}")
}

/// Redis and Valkey as a kind of destination.
#[derive(Clone, Copy, Debug, Default)]
pub struct RedisKind;

#[async_trait]
impl StoreKind for RedisKind {
    type Store = RedisStore;

    const PROFILE: Profile = Profile {
        name: "redis",
        product: "Redis",
        classes: &["io.highwater.redis.RedisSinkConnector", "RedisSink"],
        schemes: &[
            Scheme::plain("redis://", DEFAULT_PORT),
            Scheme::tls("rediss://", DEFAULT_PORT),
            Scheme::plain("valkey://", DEFAULT_PORT),
            Scheme::tls("valkeys://", DEFAULT_PORT),
        ],
        keys: DEFINITION,
    };

    const DEFAULT_PATH: &'static str = "/0";

    fn form() -> Form {
        let choice = Field::new(
            "Redis or Valkey",
            "Each row is stored as JSON, under a key such as `orders:17`.",
        );
        let url = Field::new(
            "Redis URL",
            "The server's `worker.allowed_urls` must list it. For other keys, an expiry or invalidation, use a pipeline file.",
        );
        let mut form = Form::new(Self::PROFILE.name, choice).with_url(url, "redis://cache:6379/0");
        form.secret = Some(Field::new("Redis password", "Leave it empty if the server has none."));
        form.file_keys = &[("mode", MODE), ("keys", KEYS), ("expire", EXPIRE)];
        form.passed = "The database passed the checks, and Redis accepts the keys.";
        form
    }

    fn open(config: &Config, access: Access) -> Result<RedisStore, Problem> {
        Ok(RedisStore::new(config.connector(), RedisSettings::read(config, access)?))
    }

    fn contents(settings: &Settings) -> Contents {
        match Mode::parse(setting(settings, MODE)) {
            Mode::Invalidate => Contents::Nothing,
            Mode::Copy if setting(settings, EXPIRE).is_empty() => Contents::Rows,
            Mode::Copy => Contents::ExpiringRows,
        }
    }

    fn location(store: &RedisStore, table: &str) -> Option<String> {
        Some(Template::parse(store.settings.template(table)?).ok()?.outline(table))
    }

    fn check_tables(store: &RedisStore, tables: &[Table]) -> Result<(), Problem> {
        store.settings.templates.check(tables)
    }

    /// Returns the warnings about what the user's permissions do not let the plan check.
    async fn check_server(store: &mut RedisStore) -> Result<Vec<String>> {
        let connection = store.connection.get().await?;
        if store.settings.mode == Mode::Invalidate {
            // This only checks that the user may run SCAN.
            scan::keys(connection, NAMESPACE, None).await?;
            return Ok(match server::run_id(connection).await? {
                Some(_) => Vec::new(),
                None => vec![UNKNOWN_RESTARTS.to_owned()],
            });
        }

        store.bookkeeping.check_permissions(connection).await?;
        match server::eviction(connection).await? {
            Eviction::OnlyExpiring => Ok(Vec::new()),
            Eviction::Unknown => Ok(vec![UNKNOWN_POLICY.to_owned()]),
            Eviction::AllKeys(policy) => Err(error::evicts_all_keys(&policy)),
        }
    }

    /// Names data at a table's keys to which this connector's name has no right.
    async fn existing_data(store: &mut RedisStore, table: &Table) -> Result<Option<String>> {
        store.check_permissions(table).await?;
        let ids = &table.address.ids;
        let owners = store.owners(ids).await?;
        Ok(match owners.right(&store.connector, table) {
            Right::Denied(connector) => {
                Some(format!("the keys {}* of connector {connector}", ids.prefix()))
            }
            // A plan knows the key's types less exactly than the sink, so a reservation of this sink
            // that only overlaps the planned form may be this table's.
            Right::Unreserved if !owners.has_overlapping_reservation(&store.connector, ids) => {
                let key = store.first_match(ids).await?;
                key.as_deref().map(describe_key)
            }
            Right::Unreserved | Right::Reserved | Right::Consented => None,
        })
    }

    /// Names data to which this connector's name has a right, although an application may have written
    /// it since the earlier sink was removed.
    async fn inherited_data(store: &mut RedisStore, table: &Table) -> Result<Option<String>> {
        let ids = &table.address.ids;
        let owners = store.owners(ids).await?;
        let has_consent = owners.right(&store.connector, table) == Right::Consented;
        if !has_consent && !owners.has_overlapping_reservation(&store.connector, ids) {
            return Ok(None);
        }

        let key = store.first_match(ids).await?;
        Ok(key.as_deref().map(describe_key))
    }

    async fn adopt(store: &mut RedisStore, table: &Table) -> Result<()> {
        let prefix = table.address.ids.prefix();
        store.change_owners(prefix, |owners, sink| owners.add_consent(sink, table)).await
    }

    fn task(config: &Config, store: RedisStore, selection: Selection) -> Box<dyn SinkTask> {
        match store.settings.mode {
            Mode::Copy => copy_task(config, store, selection),
            Mode::Invalidate => {
                let sink = InvalidatingSink::new(RedisCache::new(store.settings));
                Box::new(CopyTask::new(sink.with_selection(selection)))
            }
        }
    }
}
