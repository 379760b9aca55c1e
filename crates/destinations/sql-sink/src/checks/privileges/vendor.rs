//! Removes from a PostgreSQL catalog what a managed service has put there. Customers cannot change it,
//! and it says nothing about their applications. No I/O.

use highwater_database::Service;

use super::catalog::{ObjectGrant, PrivilegeCatalog};

/// Returns true for a vendor's role whose privileges are not the customer's choice.
fn is_internal(service: Service, role: &str) -> bool {
    service.has_role(role) && !service.application_roles().contains(&role)
}

/// Removes the grants to the vendor's internal roles, except the owner's own.
fn remove_internal(grants: &mut Vec<ObjectGrant>, service: Service, owner: &str) {
    grants.retain(|grant| grant.grantee == owner || !is_internal(service, &grant.grantee));
}

impl PrivilegeCatalog {
    /// Returns true for a role that comes with the server's service.
    pub(super) fn is_vendors(&self, role: &str) -> bool {
        self.service.is_some_and(|service| service.has_role(role))
    }

    /// Returns true for a vendor's role as which the customer's applications run.
    pub(super) fn is_application_role(&self, role: &str) -> bool {
        self.service.is_some_and(|service| service.application_roles().contains(&role))
    }

    /// Removes from the old database's catalog the grants to those application roles of its service
    /// that the `new` database lacks. The cut-over could not copy these grants, so the way back
    /// must not revoke them.
    pub(super) fn ignore_roles_missing_from(&mut self, new: &Self) {
        let mut missing = self.service.map_or(&[][..], Service::application_roles).to_vec();
        missing.retain(|role| !new.roles.contains_key(*role));

        let of_objects = self.objects.iter_mut().map(|object| &mut object.grants);
        for grants in of_objects.chain(self.defaults.iter_mut().map(|it| &mut it.grants)) {
            grants.retain(|grant| !missing.contains(&grant.grantee.as_str()));
        }
    }

    /// Recognizes the service, and removes its objects, grants, default privileges and settings.
    pub(super) fn without_vendor(mut self) -> Self {
        self.service = Service::of_postgres(&Vec::from_iter(self.roles.keys().cloned()));
        let Some(service) = self.service else { return self };

        // A customer has no superuser, so any but the session's own user is the vendor's.
        let superusers: Vec<_> = self
            .roles
            .iter()
            .filter(|(name, role)| role.is_superuser && **name != self.user)
            .map(|(name, _)| name)
            .collect();

        self.objects.retain(|object| {
            let is_in_vendor_schema = service.schemas().contains(&object.schema.as_str());
            let is_vendor_schema = is_in_vendor_schema && object.kind == "SCHEMA";

            // The owner alone proves nothing, because a vendor's role can own a customer's object.
            let has_vendor_owner =
                service.has_role(&object.owner) || superusers.contains(&&object.owner);
            let is_vendor_object = has_vendor_owner && (is_in_vendor_schema || object.is_built_in);
            !is_vendor_schema && !is_vendor_object
        });
        for object in &mut self.objects {
            // Some services own the customer's databases, or their schema `public`.
            object.keeps_owner |= service.has_role(&object.owner);
            remove_internal(&mut object.grants, service, &object.owner);
        }

        self.defaults.retain(|it| !service.has_role(&it.owner) && !superusers.contains(&&it.owner));
        for defaults in &mut self.defaults {
            remove_internal(&mut defaults.grants, service, &defaults.owner);
        }

        self.settings.retain(|it| !service.has_role(&it.role) && !service.has_setting(&it.name));
        self.extension_owners.retain(|_, owner| !service.has_role(owner));
        self
    }
}
