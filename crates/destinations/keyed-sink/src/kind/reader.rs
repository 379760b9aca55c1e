//! Reads a store for a comparison, whose calls block.

use std::collections::HashSet;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::mpsc::{SyncSender, sync_channel};

use highwater_pipeline_traits::kind::{DocumentOutline, INCOMPLETE};

use super::StoreKind;
use super::settings::StoreSettings;
use crate::keyed::{KeyedReader, KeyedStore, Space, Table};

/// The most documents of one request.
const BATCH_IDS: usize = 500;

pub(super) struct BlockingReader<K> {
    pub(super) settings: StoreSettings<K>,
    /// The layer's [`super::DocumentLayer::stored_outline`].
    pub(super) stored_outline: fn(&str) -> DocumentOutline,
}

impl<K: StoreKind> BlockingReader<K> {
    /// Runs `read` with a new store, and passes what it sends to `take`.
    ///
    /// The caller blocks its own runtime, so the store needs another thread and another runtime. Its
    /// connections end with that runtime, which is why no store is kept between calls.
    fn run<T: Send>(
        &self,
        read: impl AsyncFnOnce(K::Store, SyncSender<T>) -> crate::Result<()> + Send,
        take: impl FnMut(T),
    ) -> Result<(), String> {
        let (sender, received) = sync_channel(1);
        std::thread::scope(|scope| {
            let reader = scope.spawn(move || {
                let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
                runtime.map_err(|error| error.to_string())?.block_on(async {
                    let store =
                        self.settings.open().map_err(|it| format!("{} {}", it.key, it.message))?;
                    read(store, sender).await.map_err(|error| error.what)
                })
            });
            received.into_iter().for_each(take);
            reader.join().unwrap_or_else(|_| Err("the reader of the target failed".to_owned()))
        })
    }
}

impl<K: StoreKind> KeyedReader for BlockingReader<K> {
    const UNREADABLE: &'static str = INCOMPLETE;

    fn state(&self) -> Result<Option<String>, String> {
        let mut state = None;
        self.run(send_state, |text| state = text)?;
        Ok(state)
    }

    fn scan(&self, table: &Table, take: &mut dyn FnMut(&str)) -> Result<(), String> {
        self.run(
            async |store, sender| send_documents(store, table, sender).await,
            |documents: Vec<Option<String>>| documents.iter().flatten().for_each(|it| take(it)),
        )
    }

    fn rounded_fields(&self, table: &Table) -> Result<Vec<String>, String> {
        let mut fields = Vec::new();
        self.run(
            async |mut store, sender| {
                let _ = sender.send(store.rounded_fields(table).await?);
                Ok(())
            },
            |found| fields = found,
        )?;
        Ok(fields)
    }

    fn outline(&self, state: &str) -> DocumentOutline {
        (self.stored_outline)(state)
    }
}

async fn send_state(
    mut store: impl KeyedStore,
    sender: SyncSender<Option<String>>,
) -> crate::Result<()> {
    // The receiver outlives this thread, unless it has panicked.
    let _ = sender.send(store.state().await?);
    Ok(())
}

async fn send_documents(
    mut store: impl KeyedStore,
    table: &Table,
    sender: SyncSender<Vec<Option<String>>>,
) -> crate::Result<()> {
    // The documents of a lost index are missing, and a repair can write them again.
    if store.instance(table).await?.is_none() {
        return Ok(());
    }

    // A list can repeat ids. Hashes need less memory, and the next scan has other collisions.
    let hasher = RandomState::new();
    let mut seen = HashSet::new();
    let mut cursor = None;
    loop {
        let mut page = store.list(table, Space::Rows, cursor.as_deref()).await?;
        page.ids.retain(|id| table.address.ids.matches(id) && seen.insert(hasher.hash_one(id)));
        for ids in page.ids.chunks(BATCH_IDS) {
            let _ = sender.send(store.get(table, ids).await?);
        }

        cursor = page.next;
        if cursor.is_none() {
            return Ok(());
        }
    }
}
