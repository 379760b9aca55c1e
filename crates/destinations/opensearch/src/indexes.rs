//! Creates, replaces and removes indexes.
//!
//! A table's index is created under the name that readers use, so that the user's templates apply to it.
//! A *replacement* is a new index that copies this definition, is filled, and takes that name as an alias.
//! A new index is replaced at once, while it is empty, so that later replacements need only move the alias.
//!
//! An index's *record* is in the `_meta` of its mapping, and names the sink that owns it. A task writes only
//! through its own *write aliases*, which a later task removes when it claims the sink.

use std::collections::{BTreeMap, BTreeSet};

use highwater_keyed_sink::keyed::{Field, Opened};
use highwater_keyed_sink::search::{
    ACCESS_DENIED, Body, Method, OWN_PREFIX, Ownership, Reply, Tenant, new_token, path_segment,
};
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use crate::claim::superseded;
use crate::definition::Index;
use crate::mapping::Mapping;
use crate::{OpenSearchStore, Result, bulk, read};

/// An index to which this task can write.
#[derive(Clone)]
pub(crate) struct WritableIndex {
    name: String,
    /// The task's write alias.
    pub(crate) alias: String,
    pub(crate) has_delayed_durability: bool,
}

/// The result of creating an index or of changing its mapping.
enum Definition {
    Accepted,
    /// A retry cannot succeed, for this reason.
    Refused(String),
}

impl OpenSearchStore {
    /// Returns the index of a name, or the indexes behind an alias.
    pub(crate) async fn indexes(&self, name: &str) -> Result<Vec<Index>> {
        self.find(&path_segment(name)).await
    }

    /// Returns a text that changes when the index is recreated or restored. `None` if it is missing, or
    /// another sink's.
    pub(crate) async fn identity(&self, name: &str) -> Result<Option<String>> {
        let indexes = self.indexes(name).await?;
        // Two sinks can adopt an empty index at the same moment. Only the later one may continue.
        let mut owners = indexes.iter().filter_map(|index| index.mappings.owner());
        if self.claim.is_some() && owners.any(|record| record.connector != self.connector) {
            return Ok(None);
        }
        Ok(indexes.iter().map(Index::identity).reduce(|all, next| all + &next))
    }

    /// Finds out whose documents an index has. `name` is the name that readers use.
    pub(crate) async fn tenant(&self, name: &str, index: &Index) -> Result<Tenant> {
        if let Some(record) = index.mappings.owner().filter(|record| !record.has_ended) {
            return Ok(Tenant::of_record(record.clone(), &self.connector, name));
        }
        let is_empty = read::count(&self.api, &index.name).await? == 0;
        Ok(if is_empty { Tenant::Nobody } else { Tenant::Unknown })
    }

    /// Makes an index this sink's, with the user's consent. Skips an alias of several indexes,
    /// which `open_index` refuses.
    pub(crate) async fn adopt(&self, name: &str) -> Result<()> {
        let Ok([mut index]) = <[Index; 1]>::try_from(self.indexes(name).await?) else {
            return Ok(());
        };
        index.mappings.set_owner(Ownership::adopted(&self.connector, name));
        self.put_mapping(&index.name, &index.mappings).await?.parse::<IgnoredAny>()?;
        self.change_aliases(index.write_alias_removals()).await
    }

    /// Returns the readers' names of the indexes whose records have this sink's name.
    pub(crate) async fn recorded_names(&self) -> Result<BTreeSet<String>> {
        let indexes = match self.owners_of("*").await {
            // A login for some indexes still sees those that Highwater has created or replaced.
            Err(error) if error.code == ACCESS_DENIED => {
                self.owners_of(&format!("{OWN_PREFIX}*")).await?
            }
            indexes => indexes?,
        };
        let records = indexes.values().filter_map(|index| index.mappings.owner());
        Ok(records.filter(|it| it.connector == self.connector).map(|it| it.index.clone()).collect())
    }

    /// Returns the indexes of a pattern, with nothing but their records.
    async fn owners_of(&self, pattern: &str) -> Result<BTreeMap<String, Index>> {
        self.api.get(&format!("/{pattern}/_mapping?filter_path=**._meta.highwater")).await?.parse()
    }

    pub(crate) async fn has_documents(&self, name: &str) -> Result<bool> {
        Ok(!self.indexes(name).await?.is_empty() && read::count(&self.api, name).await? > 0)
    }

    /// Ends this sink's right to an index.
    pub(crate) async fn disown(&self, name: &str) -> Result<()> {
        for mut index in self.indexes(name).await? {
            if let Tenant::ThisSink(record) = self.tenant(name, &index).await? {
                index.mappings.set_owner(record.ended());
                self.put_mapping(&index.name, &index.mappings).await?.parse::<IgnoredAny>()?;
            }
        }
        Ok(())
    }

    /// Makes the index `name` writable for this task, and creates it if it is missing.
    pub(crate) async fn open_index(&mut self, name: &str, fields: &[Field]) -> Result<Opened> {
        // A field in this definition would replace a template's field of that name.
        let mut mappings = Mapping::default();
        mappings.set_owner(Ownership::created(&self.connector, name));
        self.open_or_create(name, fields, json!({ "mappings": mappings })).await
    }

    /// Opens the index `to`. If it is missing, it gets the user's settings and mappings of `from`.
    pub(crate) async fn open_copy(
        &mut self,
        from: &str,
        to: &str,
        fields: &[Field],
    ) -> Result<Opened> {
        match self.own_index(from).await? {
            Some((index, _)) if index.is_configured(from) => {
                let definition = index.copy_for(Ownership::copied(&self.connector, to), fields);
                self.open_or_create(to, fields, definition).await
            }
            _ => self.open_index(to, fields).await,
        }
    }

    /// Moves the user's aliases, and records that the index `to` serves the readers of `from` now.
    pub(crate) async fn hand_over_aliases(&self, from: &str, to: &str) -> Result<()> {
        let (Some((earlier, earlier_record)), Some((mut later, record))) =
            (self.own_index(from).await?, self.own_index(to).await?)
        else {
            return Ok(());
        };
        self.check_claim().await?;
        if record.has_copied_settings && !earlier_record.has_copied_settings {
            later.mappings.set_owner(Ownership::created(&self.connector, to));
            self.put_mapping(&later.name, &later.mappings).await?.parse::<IgnoredAny>()?;
        }
        self.change_aliases(earlier.alias_moves(from, &later.name)).await
    }

    async fn open_or_create(
        &mut self,
        name: &str,
        fields: &[Field],
        definition: Value,
    ) -> Result<Opened> {
        self.remove_unused_replacements(name).await?;
        let mut indexes = self.indexes(name).await?;
        let is_new = indexes.is_empty();
        if is_new {
            let reply = self.api.send(Method::PUT, &path_of(name), definition.into()).await?;
            if let Definition::Refused(reason) = definition_outcome(&reply)? {
                return Ok(Opened::Refused(format!("index {name} cannot be created: {reason}")));
            }
            indexes = self.indexes(name).await?;
        }

        let index = match &indexes[..] {
            [] => return Err(superseded()),
            [index] => index,
            _ => {
                return Ok(Opened::Refused(format!(
                    "{name} is an alias of several indexes; remove that alias"
                )));
            }
        };
        let tenant = self.tenant(name, index).await?;
        let was_vacant = tenant == Tenant::Nobody;
        if let Definition::Refused(reason) =
            self.prepare_mapping(name, index, tenant, fields).await?
        {
            return Ok(Opened::Refused(reason));
        }

        if self.opened.get(name).is_none_or(|opened| !index.has_alias(&opened.alias)) {
            let writable = self.make_writable(&index.name, index).await?;
            self.opened.insert(name.to_owned(), writable);
        }

        // A new index has taken on the user's templates. Its replacement turns `name` into an alias.
        // An empty one can still have the field types of a dropped table.
        if is_new || (was_vacant && index.mappings.has_other_type(fields)) {
            self.create_replacement(name, fields).await?;
            self.publish_replacement(name).await?;
        }
        Ok(Opened::Ready)
    }

    pub(crate) async fn create_replacement(&mut self, name: &str, fields: &[Field]) -> Result<()> {
        self.remove_unused_replacements(name).await?;
        let current = self.opened_index(name).await?;

        // The prefix keeps the half-filled index from the readers of a pattern such as `shop_*`.
        let replacement = format!("{OWN_PREFIX}{name}-{}", new_token());
        let definition = current.replacement(fields).into();
        self.api.call::<IgnoredAny>(Method::PUT, &path_of(&replacement), definition).await?;
        self.replacement = Some(self.make_writable(&replacement, &current).await?);
        Ok(())
    }

    /// Gives the filled replacement to the readers of `name` in one step, and deletes the earlier index.
    pub(crate) async fn publish_replacement(&mut self, name: &str) -> Result<()> {
        let replacement = self.replacement.take().ok_or_else(superseded)?;
        if replacement.has_delayed_durability {
            read::on_all_shards(&self.api, &replacement.alias, "_flush").await?;
        }
        read::on_all_shards(&self.api, &replacement.alias, "_refresh").await?;

        // The request exchanges the write alias, so it fails as a whole after a later claim.
        let index = &replacement.name;
        let alias = format!("{}-published", replacement.alias);
        let mut actions = vec![
            json!({ "remove": { "index": index, "alias": replacement.alias, "must_exist": true } }),
            json!({ "add": { "index": index, "alias": alias } }),
        ];
        actions.extend(self.opened_index(name).await?.handover(name, index));
        self.change_aliases(actions).await?;
        // A later task that listed the aliases just before this request has not removed the new one.
        self.check_claim().await?;

        self.opened.insert(name.to_owned(), WritableIndex { alias, ..replacement });
        self.remove_unused_replacements(name).await
    }

    /// Deletes an index. One that the user has created or configured is only emptied and given back.
    /// A name that is not that of one index of this sink is left alone.
    pub(crate) async fn remove_index(&mut self, name: &str, fields: &[Field]) -> Result<()> {
        self.remove_unused_replacements(name).await?;
        let Some((index, record)) = self.own_index(name).await? else { return Ok(()) };
        let is_kept =
            record.is_adopted || (!record.has_copied_settings && index.is_configured(name));
        if !is_kept {
            return self.delete(&index).await;
        }

        let writable = self.make_writable(&index.name, &index).await?;
        if index.name.starts_with(OWN_PREFIX) {
            self.opened.insert(name.to_owned(), writable);
            // The fields stay mapped, because the user's own can refer to them.
            self.create_replacement(name, fields).await?;
            self.publish_replacement(name).await?;
            self.opened.remove(name);
        } else {
            // A replacement would turn the user's own index into an alias.
            self.delete_documents(&writable.alias).await?;
        }
        self.disown(name).await
    }

    async fn delete_documents(&self, alias: &str) -> Result<()> {
        let mut page = read::first_ids(&self.api, read::Target::Opened(alias), None).await?;
        loop {
            let deletes: Vec<_> = page.ids.into_iter().map(|id| (id, None)).collect();
            bulk::write(&self.api, alias, &deletes).await?;
            let Some(cursor) = page.next else {
                return read::on_all_shards(&self.api, alias, "_flush").await;
            };
            page = read::next_ids(&self.api, &cursor).await?;
        }
    }

    /// Returns the index of a name with its record, if it is one index of this sink.
    async fn own_index(&self, name: &str) -> Result<Option<(Index, Ownership)>> {
        let Ok([index]) = <[Index; 1]>::try_from(self.indexes(name).await?) else {
            return Ok(None);
        };
        let Tenant::ThisSink(record) = self.tenant(name, &index).await? else { return Ok(None) };
        Ok(Some((index, record)))
    }

    async fn find(&self, path: &str) -> Result<Vec<Index>> {
        let reply = self.api.get(&format!("/{path}?flat_settings=true")).await?;
        let found: BTreeMap<String, Index> = reply.parse_if_found()?.unwrap_or_default();
        Ok(found.into_iter().map(|(name, index)| index.named(name)).collect())
    }

    /// Returns the index of a name, which must still be the one that this task has opened.
    async fn opened_index(&self, name: &str) -> Result<Index> {
        let opened = self.opened.get(name).ok_or_else(superseded)?;
        let mut indexes = self.indexes(name).await?.into_iter();
        indexes.find(|index| index.has_alias(&opened.alias)).ok_or_else(superseded)
    }

    /// Gives the index `name` a write alias. `settings_of` is that index, or the one that it was copied from.
    async fn make_writable(&self, name: &str, settings_of: &Index) -> Result<WritableIndex> {
        Ok(WritableIndex {
            name: name.to_owned(),
            alias: self.add_write_alias(name).await?,
            has_delayed_durability: settings_of.has_delayed_durability(),
        })
    }

    /// Records the owner and adds the missing fields.
    async fn prepare_mapping(
        &self,
        name: &str,
        index: &Index,
        tenant: Tenant,
        fields: &[Field],
    ) -> Result<Definition> {
        let mut mappings = index.mappings.clone();
        match tenant.admit(&self.connector, name) {
            Ok(owner) => mappings.set_owner(owner),
            Err(reason) => return Ok(Definition::Refused(reason)),
        }
        if let Some(obstacle) = mappings.obstacle() {
            return Ok(Definition::Refused(format!(
                "index {name} {obstacle}; remove that from its template, and delete the index"
            )));
        }

        mappings.add_missing_fields(fields);
        if mappings == index.mappings {
            return Ok(Definition::Accepted);
        }
        let reply = self.put_mapping(&index.name, &mappings).await?;
        let Definition::Refused(reason) = definition_outcome(&reply)? else {
            return Ok(Definition::Accepted);
        };
        Ok(Definition::Refused(format!(
            "index {name} rejects the table's columns: {reason}; change the index, `rename` the \
             column, or leave it out of `columns`"
        )))
    }

    async fn put_mapping(&self, index: &str, mappings: &Mapping) -> Result<Reply> {
        let path = format!("{}/_mapping", path_of(index));
        self.api.send(Method::PUT, &path, mappings.update().into()).await
    }

    /// Deletes the replacements that a task has left half-filled, and those that were replaced in turn.
    async fn remove_unused_replacements(&self, name: &str) -> Result<()> {
        for index in self.find(&format!("{OWN_PREFIX}{}-*", path_segment(name))).await? {
            let owner = index.mappings.owner();
            // The pattern also matches aliases, so it can find the index that is called `name`.
            if owner.is_some_and(|it| it.connector == self.connector && it.index == name)
                && index.name != name
                && index.read_aliases().count() == 0
            {
                self.delete(&index).await?;
            }
        }
        Ok(())
    }

    async fn delete(&self, index: &Index) -> Result<()> {
        // The index was found before this check, so a later task has not created it.
        self.check_claim().await?;
        let reply = self.api.send(Method::DELETE, &path_of(&index.name), Body::Empty).await?;
        reply.parse_if_found::<IgnoredAny>().map(drop)
    }
}

fn path_of(index: &str) -> String {
    format!("/{}", path_segment(index))
}

/// Classifies the server's reply. A temporary failure is an error. The reason of a refusal quotes no
/// document, so it may be shown.
fn definition_outcome(reply: &Reply) -> Result<Definition> {
    if reply.is_success() {
        return Ok(Definition::Accepted);
    }
    let cause = reply.cause();
    // A `validation_exception` reports the cluster's limit of shards, which an operator can raise.
    let is_temporary =
        matches!(&*cause.code, "resource_already_exists_exception" | "validation_exception");
    if reply.is_bad_request() && !is_temporary {
        Ok(Definition::Refused(cause.message))
    } else {
        Err(reply.failure())
    }
}
