//! Converts the stored data of earlier releases to today's form. No I/O.

use highwater_cdc::requested_reads;
use highwater_cdc::schema::new_id;
use highwater_cdc::snapshot::Progress;

use crate::schema::LayoutVersion;
use crate::schema::identity::ColumnIdentity;
use crate::snapshot::repair::{self, repair_key};

impl LayoutVersion {
    /// Assigns ids to a version that release 0.2.0 stored without them. The ids are derived only
    /// from the names of the table and its columns.
    pub(crate) fn upgrade(&mut self) {
        if self.identity.table.is_none() {
            let own = |name: &String| ColumnIdentity::new(new_id(&[name]));
            let names = self.columns.iter().map(|column| &column.name);
            self.identity.columns = names.map(|name| (name.clone(), own(name))).collect();
            self.identity.table = Some(new_id(&[&self.table.described()]));
        }
    }
}

/// Moves each unfinished repair's reason to its `repair_key`. Earlier releases stored it under the
/// table's name, where the next automatic read of that table would find it.
pub(crate) fn repair_reasons(progress: &mut Progress) {
    let mut reads = Vec::new();
    if let Some(request) = &progress.last_baseline
        && progress.is_baseline()
    {
        let unread = progress.named_tables().into_keys().filter(|it| progress.wants(it));
        reads.extend(unread.map(|table| (request.clone(), table.to_owned())));
    }
    for queued in &progress.queued {
        reads.extend(queued.tables.iter().map(|table| (queued.id.clone(), table.clone())));
    }

    let reasons = requested_reads(progress);
    for (request, table) in reads {
        let key = repair_key(&request, &table);
        if repair::of_request(&request).is_some_and(|it| it.condition.is_none())
            && !reasons.contains_key(&key)
            && let Some(reason) = reasons.remove(&table)
        {
            reasons.insert(key, reason);
        }
    }
}
