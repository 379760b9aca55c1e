//! Finds the objects that come with a managed PostgreSQL service. A copy neither creates nor compares
//! them, unless its server is not the vendor's and the customer's objects need them.
//!
//! The *vendor* runs the service, such as Supabase. Its objects are recognized by their owner and
//! their place, such as one of the service's schemas. `vendor.sql` has the query. An object's
//! *address* is `CATALOG:OID`, and is valid only in its own database.

use std::collections::BTreeSet;

use highwater_database::{Engine, Error, ReadOnlySession, Service};

use super::item::DefinitionItem;

struct VendorObject {
    /// `CATALOG:OID`.
    address: String,
    /// The type and the name, which are the same on each of the vendor's servers.
    identity: String,
    /// Whether a customer's object or a selected table depends on it.
    is_needed: bool,
}

/// Returns a condition on `pg_roles` for the roles that own the vendor's objects.
fn vendor_owners(service: Service) -> String {
    format!("{} OR rolsuper AND rolname <> current_user", service.role_condition("rolname"))
}

fn sql_array<'a>(items: impl Iterator<Item = &'a str>) -> String {
    let literals: Vec<_> = items.map(|item| Engine::Postgres.literal(item)).collect();
    format!("ARRAY[{}]", literals.join(", "))
}

/// Lists the objects in the places of `service` whose owner meets the SQL condition `owners`.
///
/// `selected` has tables as `SCHEMA.TABLE`. It only affects [`VendorObject::is_needed`].
async fn list(
    session: &mut ReadOnlySession,
    service: Service,
    owners: &str,
    selected: &[String],
) -> Result<Vec<VendorObject>, Error> {
    let sql = include_str!("vendor.sql")
        .replace("{is vendor}", owners)
        .replace("{schemas}", &sql_array(service.schemas().iter().copied()))
        .replace("{selected}", &sql_array(selected.iter().map(String::as_str)));
    let rows = session.rows(&sql).await?.into_iter().flat_map(<[String; 3]>::try_from);
    let objects = rows.map(|[address, identity, is_needed]| VendorObject {
        address,
        identity,
        is_needed: is_needed == "t",
    });
    Ok(objects.collect())
}

/// Sets `is_vendors` in those `items` of the session's database that come with its service.
pub(super) async fn mark(
    session: &mut ReadOnlySession,
    items: &mut [DefinitionItem],
) -> Result<(), Error> {
    let Some(service) = Service::detect(session).await? else { return Ok(()) };
    let objects = list(session, service, &vendor_owners(service), &[]).await?;
    let addresses: BTreeSet<_> = objects.into_iter().map(|object| object.address).collect();
    for item in items {
        // A column's address has a third part.
        let parts: Vec<_> = item.address.iter().flat_map(|it| it.split(':')).take(2).collect();
        item.is_vendors = addresses.contains(&parts.join(":"));
    }
    Ok(())
}

/// Returns the addresses of the source's objects that must not be created in the target. `selected`
/// has the copied tables as `SCHEMA.TABLE`.
pub(crate) async fn uncopied_objects(
    source: &mut ReadOnlySession,
    target: &mut ReadOnlySession,
    selected: &[String],
) -> Result<BTreeSet<String>, Error> {
    let source_service = Service::detect(source).await?;
    let target_service = Service::detect(target).await?;
    let is_one_service = source_service == target_service;
    let mut uncopied = Vec::new();
    if let Some(service) = source_service {
        uncopied = list(source, service, &vendor_owners(service), selected).await?;
        // The same service has them already. Any other server gets those that the copy needs.
        uncopied.retain(|object| is_one_service || !object.is_needed);
    }

    // After a move away from the target's vendor, the source has copies of that vendor's objects.
    // They have other owners there, so they are found by their identity.
    if let Some(service) = target_service
        && !is_one_service
    {
        let present = list(target, service, &vendor_owners(service), &[]).await?;
        let present: BTreeSet<_> = present.into_iter().map(|object| object.identity).collect();
        let any_owner = "true";
        let candidates = list(source, service, any_owner, &[]).await?;
        uncopied.extend(candidates.into_iter().filter(|it| present.contains(&it.identity)));
    }
    Ok(uncopied.into_iter().map(|object| object.address).collect())
}
