//! The views that describe the database's configuration, with the values of a correctly configured
//! database.

use super::session::InstanceSession;
use crate::Value;
use crate::sql::{Relation, row};

impl InstanceSession {
    /// Returns the named configuration view, or `None` for any other name.
    pub(super) fn administration_view(&self, name: &str) -> Option<Relation> {
        let privileges = ["LOGMINING", "SET CONTAINER", "SELECT ANY TABLE", "FLASHBACK ANY TABLE"];
        let privileges = privileges.into_iter().filter(|it| self.has(it));
        let packages =
            ["DBMS_LOGMNR", "DBMS_LOGMNR_D"].into_iter().filter(|it| self.may_execute(it));
        let packages = packages.map(|it| row!["SYS", "PACKAGE", it]);
        let pdbs = self.instance.containers().into_iter().map(|(_, pdb)| row![pdb]);
        Some(match name {
            "ALL_USERS" => Relation::of("USERNAME", [row!["SYS"]]),
            "SESSION_PRIVS" => Relation::of("PRIVILEGE", privileges.map(|it| row![it])),
            "ALL_OBJECTS" => Relation::of("OWNER OBJECT_TYPE OBJECT_NAME", packages),
            "NLS_DATABASE_PARAMETERS" => {
                let utf8 = self.instance.shape().national_utf8.clone();
                let (own, national) =
                    utf8.as_deref().map_or(("AL32UTF8", "AL16UTF16"), |own| (own, "UTF8"));
                Relation::of(
                    "PARAMETER VALUE",
                    [row!["NLS_CHARACTERSET", own], row!["NLS_NCHAR_CHARACTERSET", national]],
                )
            }
            "V$PARAMETER" => Relation::of("NAME VALUE", [row!["undo_retention", "900"]]),
            "DBA_PDB_SAVED_STATES" => Relation::of("CON_NAME", pdbs),
            "DBA_TAB_STATISTICS" => Relation::of(
                "OWNER OBJECT_TYPE LAST_ANALYZED",
                [row!["SYS", "FIXED TABLE", "once"]],
            ),
            "RDSADMIN.RDS_CONFIGURATION" => {
                Relation::of("NAME VALUE", [row!["archivelog retention hours", "0"]])
            }
            _ => return None,
        })
    }

    /// Applies [`InstanceState::said`](super::InstanceState::said), and hides the containers that the user cannot see.
    pub(super) fn shaped(&self, name: &str, mut view: Relation) -> Relation {
        let shape = self.instance.shape();
        for (place, (column, _)) in view.columns.iter().enumerate() {
            let Some(text) = shape.said.get(&format!("{name}.{column}")) else { continue };
            let value = text.parse::<u64>().map_or_else(|_| Value::from(&**text), Value::from);
            view.rows.iter_mut().for_each(|row| row[place] = value.clone());
        }
        let is_limited = shape.grants.as_ref().is_some_and(|grants| !grants.sees_all_containers);
        let container = view.columns.iter().position(|(column, _)| column == "CON_ID");
        if let Some(place) = container.filter(|_| is_limited && self.container.0 == 1) {
            view.rows.retain(|row| row[place] == Value::from(1));
        }
        view
    }
}
