//! Adding partitions to an existing topic.
//!
//! The catalog records the new folders before they are created, so that recovery can remove them
//! after a crash.
//!
//! `site!` names a sync or truncation for mutation testing (see `mutants.rs`).

use std::sync::Arc;

use crate::log::{LogInner, open_new_partition, remove_folder, unknown};
use crate::partition::Partition;
use crate::topic::MAX_PARTITIONS;
use crate::topic::catalog::{Catalog, Stored};
use crate::{Log, LogError, TopicInfo};

impl Log {
    /// Durably increases a topic's partition count to `count`.
    ///
    /// # Errors
    /// [`LogError::UnknownPartition`], [`LogError::InvalidPartitions`] if `count` is not an
    /// increase or is too large, or an I/O error. The topic then keeps its previous partitions.
    pub fn add_partitions(&self, name: &str, count: i32) -> Result<TopicInfo, LogError> {
        let mut catalog = self.inner.catalog.lock();
        self.inner.check_open()?;
        let mut stored = self.inner.settled(&mut catalog, name)?;
        if !(stored.partitions + 1..=MAX_PARTITIONS).contains(&count) {
            return Err(LogError::InvalidPartitions { asked: count, most: MAX_PARTITIONS });
        }

        let info = TopicInfo { partitions: count, ..stored.info(name)? };
        let added = self.inner.grow(&mut catalog, &info, &mut stored).inspect_err(|_| {
            // If the cleanup fails, the next attempt or start retries it.
            let _ = self.inner.settled(&mut catalog, name);
        })?;
        for partition in &added {
            open_new_partition(partition);
        }

        let mut topics = self.inner.topics.write();
        let topic = topics.get_mut(name).ok_or_else(|| unknown(name))?;
        topic.info.partitions = count;
        topic.partitions.extend(added);
        Ok(topic.info.clone())
    }
}

impl LogInner {
    /// Returns the topic's catalog entry, after undoing a failed attempt to add partitions.
    fn settled(&self, catalog: &mut Catalog, name: &str) -> Result<Stored, LogError> {
        let mut stored = self.stored(catalog, name)?;
        let served = self.topics.read().get(name).ok_or_else(|| unknown(name))?.info.partitions;
        // A change of the catalog takes effect even if its folder's sync fails. The entry must
        // stop listing the new partitions before their folders are removed.
        if stored.partitions > served {
            stored.growing_to = Some(stored.partitions);
            stored.partitions = served;
            catalog.put(name, stored.clone())?;
        }

        self.remove_unfinished_partitions(catalog, name, &mut stored)?;
        Ok(stored)
    }

    /// Creates the folders of the new partitions and records them in the catalog.
    fn grow(
        &self,
        catalog: &mut Catalog,
        info: &TopicInfo,
        stored: &mut Stored,
    ) -> Result<Vec<Arc<Partition>>, LogError> {
        let new = stored.partitions..info.partitions;
        self.check_no_folders(info, new.clone())?;
        stored.growing_to = Some(info.partitions);
        catalog.put(&info.name, stored.clone())?;
        let added: Vec<_> = new.map(|index| self.partition(info, index)).collect();
        for partition in &added {
            Partition::create(&partition.partition_dir)?;
        }
        site!("topic_grown.folder", self.sync_dir())?;
        let grown = Stored { partitions: info.partitions, growing_to: None, ..stored.clone() };
        catalog.put(&info.name, grown)?;
        Ok(added)
    }

    /// Removes the folders left by an interrupted attempt to add partitions.
    pub(super) fn remove_unfinished_partitions(
        &self,
        catalog: &mut Catalog,
        name: &str,
        stored: &mut Stored,
    ) -> Result<(), LogError> {
        let Some(planned) = stored.growing_to else { return Ok(()) };
        for index in stored.partitions..planned {
            remove_folder(
                self.directory.fs.as_ref(),
                &self.partition_dir(name, stored.id, index).dir,
            )?;
        }
        site!("growth_cleared.folder", self.sync_dir())?;
        stored.growing_to = None;
        catalog.put(name, stored.clone())
    }
}
