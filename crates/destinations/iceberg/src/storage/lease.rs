//! The S3 credentials that a catalog vends for a table, and their renewal.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use object_store::CredentialProvider;
use object_store::aws::AwsCredential;
use parking_lot::Mutex;

use crate::error::{Error, Result};

/// The longest use of vended keys. Some catalogs do not state when theirs expire.
const MAX_USE: Duration = Duration::from_secs(300);

/// A blocking call that loads a table again, and thereby replaces its leases.
pub(crate) type Renewal = Arc<dyn Fn() -> Result<()> + Send + Sync>;

#[derive(Clone)]
pub(crate) struct Lease {
    keys: Arc<AwsCredential>,
    pub(super) endpoint: Option<String>,
    pub(super) region: Option<String>,
    renew_at: Instant,
    renewal: Renewal,
}

impl Lease {
    /// Reads a catalog's storage settings. Returns `None` if they have no keys.
    pub(crate) fn read(
        setting: impl Fn(&str) -> Option<String>,
        renewal: &Renewal,
    ) -> Option<Self> {
        // The values become headers.
        let get = |key| {
            setting(key)
                .filter(|it| !it.is_empty() && it.bytes().all(|byte| byte.is_ascii_graphic()))
        };
        let expiry = get("s3.session-token-expires-at-ms").and_then(|it| it.parse::<u64>().ok());
        let now = jiff::Timestamp::now().as_millisecond().unsigned_abs();
        let left =
            expiry.filter(|ms| *ms > 0).map(|ms| Duration::from_millis(ms.saturating_sub(now)));
        Some(Self {
            keys: Arc::new(AwsCredential {
                key_id: get("s3.access-key-id")?,
                secret_key: get("s3.secret-access-key")?,
                token: get("s3.session-token"),
            }),
            endpoint: get("s3.endpoint"),
            region: get("s3.region").or_else(|| get("client.region")),
            renew_at: Instant::now() + left.map_or(MAX_USE, |left| MAX_USE.min(left / 2)),
            renewal: Arc::clone(renewal),
        })
    }
}

/// The current lease of one folder. Open files share it, so they get renewed keys too.
pub(super) struct SharedLease(pub(super) Mutex<Lease>);

impl fmt::Debug for SharedLease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharedLease").finish_non_exhaustive()
    }
}

#[async_trait]
impl CredentialProvider for SharedLease {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let Lease { renew_at, renewal, .. } = self.0.lock().clone();
        if renew_at <= Instant::now() {
            let renewed = tokio::task::spawn_blocking(move || renewal()).await;
            renewed.unwrap_or_else(|error| Err(Error::Unavailable(error.to_string()))).map_err(
                |error| object_store::Error::Generic { store: "S3", source: error.into() },
            )?;
        }
        Ok(Arc::clone(&self.0.lock().keys))
    }
}

/// The leases by their folders, as `BUCKET/PREFIX`.
#[derive(Default)]
pub(super) struct Leases(Mutex<BTreeMap<String, Arc<SharedLease>>>);

impl Leases {
    pub(super) fn set(&self, folder: &str, lease: Lease) {
        let mut all = self.0.lock();
        match all.get(folder) {
            Some(shared) => *shared.0.lock() = lease,
            None => drop(all.insert(folder.to_owned(), Arc::new(SharedLease(lease.into())))),
        }
    }

    /// Returns the lease of the nearest folder that has one.
    pub(super) fn find(&self, path: &str) -> Option<Arc<SharedLease>> {
        let all = self.0.lock();
        let mut folders = std::iter::successors(Some(path), |path| Some(path.rsplit_once('/')?.0));
        folders.find_map(|folder| all.get(folder).cloned())
    }
}
