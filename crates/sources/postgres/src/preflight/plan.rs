//! Plans the SQL statements that create the publication or add tables to it.

use std::collections::HashSet;

use highwater_connector::ConnectorError;

use super::identity::{self, PUBLISH_GENERATED};
use super::{keys, publication_gone, publication_needed, unpublished};
use crate::inventory::{Inventory, Member, Publication, Table};
use crate::name::quoted;
use crate::pgoutput::ReplicaIdentity;
use crate::settings::{Autocreate, Settings};

/// The maximum number of tables in one `CREATE PUBLICATION` or `ALTER PUBLICATION` statement.
///
/// The statement locks each table, and all sessions share the server's limited number of locks.
const TABLES_PER_STATEMENT: usize = 200;

/// The change to make to the publication.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum PublicationPlan {
    Keep,
    /// Create the publication `FOR ALL TABLES`.
    CreateForAll,
    /// Create the publication for the tables with these OIDs.
    Create(Vec<u32>),
    /// Add the tables with these OIDs.
    Add(Vec<u32>),
}

/// Plans how to create or extend the publication. After the first start, tables that cannot be
/// published safely are skipped.
///
/// # Errors
/// When the publication is missing and must not be created.
pub(crate) fn plan(
    settings: &Settings,
    inventory: &Inventory,
    is_first: bool,
) -> Result<PublicationPlan, ConnectorError> {
    // A partition is published through the topmost captured table above it.
    let is_top = |table: &&Table| inventory.lineage(table).skip(1).all(|it| !it.is_captured);
    // The partitions of a table without a key may have no replica identity, so the table is not
    // published until it has a partition.
    let parents: HashSet<u32> = inventory
        .tables
        .values()
        .filter(|it| !it.partitioned)
        .flat_map(|it| inventory.lineage(it))
        .map(|it| it.oid)
        .collect();
    let is_ready = |it: &&Table| it.is_logged && (parents.contains(&it.oid) || !it.key.is_empty());
    let missing =
        inventory.captured().filter(|it| it.published.is_none()).filter(is_ready).filter(is_top);
    let is_safe = |table: &&Table| identity::defect(inventory, table).is_none();
    match (settings.autocreate, &inventory.publication) {
        (_, Some(_)) if settings.adds_tables() && !inventory.is_standby => {
            let blocked =
                if is_first { HashSet::new() } else { unpublished::blocked(settings, inventory) };
            let added: Vec<u32> =
                missing.map(|it| it.oid).filter(|oid| !blocked.contains(oid)).collect();
            Ok(if added.is_empty() { PublicationPlan::Keep } else { PublicationPlan::Add(added) })
        }
        (_, Some(_)) => Ok(PublicationPlan::Keep),
        (_, None) if !is_first => Err(publication_gone(settings, "dropped")),
        (Autocreate::Disabled, None) => {
            let what = format!(
                "publication {} does not exist and publication.autocreate.mode is disabled",
                settings.publication
            );
            // Publishing a table without a replica identity would make its UPDATE and DELETE fail.
            let tables = missing.filter(is_safe).map(|it| it.oid).collect();
            let sql = PublicationPlan::Create(tables).statements(settings, inventory);
            Err(publication_needed(what, sql.join("; ")).fixed_by(sql))
        }
        (Autocreate::AllTables, None) => Ok(PublicationPlan::CreateForAll),
        (Autocreate::AllIfSafe, None)
            if PublicationPlan::CreateForAll.added(inventory).iter().all(is_safe) =>
        {
            Ok(PublicationPlan::CreateForAll)
        }
        (Autocreate::Filtered | Autocreate::AllIfSafe, None) => {
            Ok(PublicationPlan::Create(missing.map(|it| it.oid).collect()))
        }
    }
}

impl PublicationPlan {
    /// Returns the statements to run, each in its own transaction.
    pub(crate) fn statements(&self, settings: &Settings, inventory: &Inventory) -> Vec<String> {
        let name = quoted(&settings.publication);
        let options = [
            settings.via_root.then_some("publish_via_partition_root = true"),
            self.needs_generated(settings, inventory).then_some(PUBLISH_GENERATED),
        ];
        let options = options.into_iter().flatten().collect::<Vec<_>>().join(", ");
        let with = if options.is_empty() { options } else { format!(" WITH ({options})") };
        let statement = |(number, oids): (usize, &[u32])| {
            let tables = oids.iter().filter_map(|oid| inventory.tables.get(oid));
            let tables: Vec<String> = tables.map(|it| format!("ONLY {}", it.name.sql())).collect();
            match (self, number) {
                (Self::Create(_), 0) => {
                    format!("CREATE PUBLICATION {name} FOR TABLE {}{with}", tables.join(", "))
                }
                _ => format!("ALTER PUBLICATION {name} ADD TABLE {}", tables.join(", ")),
            }
        };
        match self {
            Self::Keep => Vec::new(),
            Self::CreateForAll => vec![format!("CREATE PUBLICATION {name} FOR ALL TABLES{with}")],
            Self::Create(oids) if oids.is_empty() => {
                vec![format!("CREATE PUBLICATION {name}{with}")]
            }
            Self::Create(oids) | Self::Add(oids) => {
                oids.chunks(TABLES_PER_STATEMENT).enumerate().map(statement).collect()
            }
        }
    }

    /// Returns the tables that the plan publishes, with their partitions.
    pub(crate) fn added<'a>(&self, inventory: &'a Inventory) -> Vec<&'a Table> {
        let logged = inventory.tables.values().filter(|table| table.is_logged);
        match self {
            Self::Keep => Vec::new(),
            Self::CreateForAll => logged.collect(),
            Self::Create(oids) | Self::Add(oids) => {
                let oids: HashSet<&u32> = oids.iter().collect();
                logged
                    .filter(|table| inventory.lineage(table).any(|it| oids.contains(&it.oid)))
                    .collect()
            }
        }
    }

    /// Returns a copy of `inventory` that shows the tables and the publication as they would be
    /// after this plan has run.
    pub(crate) fn applied(&self, settings: &Settings, inventory: &Inventory) -> Inventory {
        let mut publication = inventory.publication.clone().unwrap_or_else(|| Publication {
            all_tables: *self == Self::CreateForAll,
            via_root: settings.via_root,
            generated: self.needs_generated(settings, inventory),
            is_owned: true,
            ..Publication::default()
        });
        if let Self::Create(oids) | Self::Add(oids) = self {
            publication.members.extend(oids.iter().map(|oid| (*oid, Member::default())));
        }
        let tables = inventory.tables.values().cloned().collect();
        let applied = Inventory::new(tables, Some(publication), &settings.filter);
        Inventory { version: inventory.version, is_standby: inventory.is_standby, ..applied }
    }

    /// Returns true if a new publication must publish stored generated columns.
    fn needs_generated(&self, settings: &Settings, inventory: &Inventory) -> bool {
        if settings.wants_generated && inventory.version >= 180_000 {
            return true;
        }
        let added = self.added(inventory);

        // A stored column that is later added under FULL would make the table's UPDATE and DELETE fail.
        // The option prevents that, and changes no record while there is no such column.
        let has_full = added.iter().any(|table| table.identity == ReplicaIdentity::Full);
        let mut columns = added.iter().flat_map(|table| &table.columns);
        if inventory.version >= 180_000 && has_full && !columns.any(|it| it.is_stored_generated) {
            return true;
        }

        added.into_iter().any(|table| {
            identity::has_stored_identity(inventory, table)
                || keys::has_stored_column(settings, inventory, table)
        })
    }
}
