//! Decides which keys a sink may write and remove. No I/O.
//!
//! Highwater deletes only what it can prove that it created (rule R14). The proof is a *reservation* of a
//! *form* of keys, such as `order:{id}` with an integer id. A sink may reserve a form if no such key exists,
//! or if the operator has given *consent* to overwrite them. Two forms *overlap* if a key can have both.
//!
//! All sinks of a database share these records. They are apart from the checkpoints, so a sink that loses
//! its checkpoint still recognises its keys.

use highwater_keyed_sink::keyed::{IdFormat, Table};
use serde::{Deserialize, Serialize};

/// The record that no key had this form when a sink first used it, or that the sink had consent.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Reservation {
    connector: String,
    ids: IdFormat,
}

/// The operator's consent to replace the existing keys of one table, once (rule R15). It names no form of
/// keys, because a plan knows the key's types less exactly than the sink.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Consent {
    connector: String,
    table: String,
}

/// A sink's right to the keys of a table.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Right {
    /// The sink has a reservation of exactly this form.
    Reserved,
    /// The sink may reserve them even if they exist, or another sink has reserved them.
    Consented,
    /// This other connector has reserved some of them.
    Denied(String),
    /// The sink may reserve them if none exists.
    Unreserved,
}

/// The owners of the keys with one prefix. Its JSON is a stored format.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Owners {
    reservations: Vec<Reservation>,
    consents: Vec<Consent>,
    /// The reservations that ended when a new sink got their connector's name. They give no right.
    ended: Vec<Reservation>,
}

impl Owners {
    /// Treats an unreadable record as a missing one, because neither proves a right.
    pub(crate) fn parse(json: Option<&str>) -> Self {
        json.and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default()
    }

    pub(crate) fn to_json(&self) -> String {
        // Strings and numbers always serialise.
        serde_json::to_string(self).unwrap_or_default()
    }

    pub(crate) fn right(&self, connector: &str, table: &Table) -> Right {
        let ids = &table.address.ids;
        if self.reservations.iter().any(|it| it.connector == connector && it.ids == *ids) {
            return Right::Reserved;
        }
        if self.consents.contains(&Consent::new(connector, table)) {
            return Right::Consented;
        }

        let mut others = self.reservations.iter().filter(|it| it.connector != connector);
        match others.find(|it| it.ids.overlaps(ids)) {
            Some(other) => Right::Denied(other.connector.clone()),
            None => Right::Unreserved,
        }
    }

    pub(crate) fn has_overlapping_reservation(&self, connector: &str, ids: &IdFormat) -> bool {
        self.reservations.iter().any(|it| it.connector == connector && it.ids.overlaps(ids))
    }

    /// Returns the forms of the keys that a connector of this name has written.
    pub(crate) fn written_by(&self, connector: &str) -> Vec<IdFormat> {
        let all = self.reservations.iter().chain(&self.ended);
        all.filter(|it| it.connector == connector).map(|it| it.ids.clone()).collect()
    }

    pub(crate) fn has_any_right(&self, connector: &str) -> bool {
        self.reservations.iter().any(|it| it.connector == connector)
            || self.consents.iter().any(|it| it.connector == connector)
    }

    /// Returns the connectors that have lost a reservation in `later`.
    pub(crate) fn connectors_displaced_in(&self, later: &Self) -> Vec<String> {
        let lost = self.reservations.iter().filter(|it| !later.reservations.contains(it));
        lost.map(|it| it.connector.clone()).collect()
    }

    pub(crate) fn add_consent(&mut self, connector: &str, table: &Table) {
        let consent = Consent::new(connector, table);
        if !self.consents.contains(&consent) {
            self.consents.push(consent);
        }
    }

    /// Reserves a table's keys. With a consent, it uses that up and takes the keys away from other sinks.
    /// Without one, it fails with the name of the connector that has some of them.
    pub(crate) fn reserve(&mut self, connector: &str, table: &Table) -> Result<(), String> {
        match self.right(connector, table) {
            Right::Reserved => return Ok(()),
            Right::Denied(other) => return Err(other),
            Right::Consented | Right::Unreserved => {}
        }

        let ids = table.address.ids.clone();
        let used = Consent::new(connector, table);
        self.consents.retain(|consent| *consent != used);
        self.ended.retain(|it| !it.ids.overlaps(&ids));
        // Other sinks lose their overlapping reservations. Without a consent they have none.
        self.reservations.retain(|it| it.connector == connector || !it.ids.overlaps(&ids));
        self.reservations.push(Reservation { connector: connector.to_owned(), ids });
        Ok(())
    }

    pub(crate) fn release(&mut self, connector: &str, ids: &IdFormat) {
        self.reservations.retain(|it| it.connector != connector || it.ids != *ids);
    }

    /// Ends a connector's consents and reservations, except those for the tables in `kept`. The caller
    /// passes only tables whose keys have this record's prefix.
    pub(crate) fn end_rights(&mut self, connector: &str, kept: &[&Table]) {
        self.consents.retain(|consent| {
            consent.connector != connector || kept.iter().any(|it| it.name == consent.table)
        });
        self.ended.extend(self.reservations.extract_if(.., |own| {
            own.connector == connector && !kept.iter().any(|it| it.address.ids.overlaps(&own.ids))
        }));
    }
}

impl Consent {
    fn new(connector: &str, table: &Table) -> Self {
        Self { connector: connector.to_owned(), table: table.name.clone() }
    }
}

#[cfg(test)]
mod tests {
    use highwater_keyed_sink::keyed::{Address, Field, FieldType, Template};

    use super::*;

    fn table(key: FieldType) -> Table {
        let mut id = Field::new("id", key);
        id.is_key = true;
        let fields = vec![id];
        let ids = Template::parse("t:{id}").unwrap().ids("s.t", &fields).unwrap();
        Table::new("s.t".to_owned(), fields, Address::new(String::new(), ids))
    }

    #[test]
    fn a_consent_covers_one_reservation_and_no_wider_key() {
        let numbers = table(FieldType::Integer);
        let mut owners = Owners::default();
        owners.reserve("earlier", &numbers).unwrap();
        assert_eq!(owners.reserve("later", &numbers), Err("earlier".to_owned()));

        owners.add_consent("later", &numbers);
        assert_eq!(owners.right("later", &numbers), Right::Consented);
        let before = owners.clone();
        owners.reserve("later", &numbers).unwrap();
        assert_eq!(before.connectors_displaced_in(&owners), ["earlier"]);

        let mut owners = Owners::parse(Some(&owners.to_json()));
        assert_eq!(owners.right("later", &numbers), Right::Reserved);
        assert_eq!(owners.right("earlier", &numbers), Right::Denied("later".to_owned()));
        assert_eq!(owners.right("later", &table(FieldType::Text)), Right::Unreserved);

        owners.release("later", &numbers.address.ids);
        assert_eq!(owners.right("later", &numbers), Right::Unreserved);
    }

    #[test]
    fn a_new_sink_inherits_only_the_rights_for_its_planned_tables() {
        let numbers = table(FieldType::Integer);
        let texts = table(FieldType::Text);
        let mut owners = Owners::default();
        owners.reserve("copy", &numbers).unwrap();
        owners.add_consent("copy", &texts);

        owners.end_rights("other", &[]);
        owners.end_rights("copy", &[&numbers]);
        assert_eq!(owners.right("copy", &numbers), Right::Reserved);
        assert_eq!(owners.right("copy", &texts), Right::Consented);

        owners.end_rights("copy", &[]);
        assert_eq!(owners.right("copy", &numbers), Right::Unreserved);
        assert_eq!(owners.right("other", &numbers), Right::Unreserved);
        assert_eq!(owners.written_by("copy"), [numbers.address.ids]);
    }
}
