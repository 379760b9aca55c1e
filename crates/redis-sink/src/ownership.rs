//! Decides which keys a sink may write and remove (rule R14). No I/O.
//!
//! All sinks of a database share these records. They are apart from the checkpoints, so a sink that loses
//! its checkpoint still recognises its keys.

use highwater_table_sink::keyed::{IdFormat, Table};
use serde::{Deserialize, Serialize};

/// The record that no key had this form when a sink first used it, or that the sink had consent.
#[derive(Serialize, Deserialize)]
struct Reservation {
    connector: String,
    ids: IdFormat,
}

/// The operator's consent to replace the existing keys of one table, once (rule R15). It names no form of
/// keys, because a plan knows the key's types less exactly than the sink.
#[derive(PartialEq, Eq, Serialize, Deserialize)]
struct Consent {
    connector: String,
    table: String,
}

/// A sink's right to the keys of a table.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Right {
    Reserved,
    Consented,
    /// This other connector has reserved some of them.
    Denied(String),
    /// The sink may reserve them if none exists.
    Undecided,
}

/// The owners of the keys with one prefix. Its JSON is a stored format.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Owners {
    reservations: Vec<Reservation>,
    consents: Vec<Consent>,
}

impl Owners {
    /// An unreadable record proves nothing, like a missing one.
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
            None => Right::Undecided,
        }
    }

    /// Returns true if a sink has reserved some keys of this form.
    pub(crate) fn has_part_of(&self, connector: &str, ids: &IdFormat) -> bool {
        self.reservations.iter().any(|it| it.connector == connector && it.ids.overlaps(ids))
    }

    pub(crate) fn consent(&mut self, connector: &str, table: &Table) {
        self.consents.push(Consent::new(connector, table));
    }

    /// Uses up any consent, and takes the keys away from other sinks.
    pub(crate) fn reserve(&mut self, connector: &str, table: &Table) {
        let ids = table.address.ids.clone();
        let used = Consent::new(connector, table);
        self.consents.retain(|consent| *consent != used);
        self.reservations.retain(|it| it.connector == connector || !it.ids.overlaps(&ids));
        self.reservations.push(Reservation { connector: connector.to_owned(), ids });
    }

    pub(crate) fn release(&mut self, connector: &str, ids: &IdFormat) {
        self.reservations.retain(|it| it.connector != connector || it.ids != *ids);
    }
}

impl Consent {
    fn new(connector: &str, table: &Table) -> Self {
        Self { connector: connector.to_owned(), table: table.name.clone() }
    }
}

#[cfg(test)]
mod tests {
    use highwater_table_sink::keyed::{Address, Field, FieldType, Template};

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
        owners.reserve("earlier", &numbers);
        assert_eq!(owners.right("later", &numbers), Right::Denied("earlier".to_owned()));

        owners.consent("later", &numbers);
        assert_eq!(owners.right("later", &numbers), Right::Consented);
        owners.reserve("later", &numbers);
        let mut owners = Owners::parse(Some(&owners.to_json()));
        assert_eq!(owners.right("later", &numbers), Right::Reserved);
        assert_eq!(owners.right("earlier", &numbers), Right::Denied("later".to_owned()));
        assert_eq!(owners.right("later", &table(FieldType::Text)), Right::Undecided);

        owners.release("later", &numbers.address.ids);
        assert_eq!(owners.right("later", &numbers), Right::Undecided);
    }
}
