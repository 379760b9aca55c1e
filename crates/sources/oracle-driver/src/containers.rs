//! The pluggable databases that are visible to a session.

use highwater_oracle::{ErrorClass, SessionError};

use crate::link::Link;
use crate::statement::{Statement, joined};

/// `CON_ID` of the root; a database without containers has 0.
pub(crate) const ROOT: u32 = 1;

/// `CON_ID` of `PDB$SEED`.
const SEED: u32 = 2;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Pdb {
    pub(crate) id: u32,
    pub(crate) name: String,
    pub(crate) is_open: bool,
}

impl Pdb {
    /// Returns true if the PDB is in `named`, or if `named` is empty.
    pub(crate) fn is_among(&self, named: &[String]) -> bool {
        named.is_empty() || named.iter().any(|it| it.eq_ignore_ascii_case(&self.name))
    }
}

/// The content of `V$CONTAINERS`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Containers {
    pub(crate) has_root: bool,
    pub(crate) pdbs: Vec<Pdb>,
}

impl Containers {
    pub(crate) fn read(link: &mut Link) -> Result<Self, SessionError> {
        let query = Statement::select("CON_ID, NAME, OPEN_MODE, RESTRICTED", "V$CONTAINERS");
        let mut pdbs = link.list_dynamic_view(query, |row| {
            let id = row.number()?;
            let name = row.text()?;
            // `&` does not short-circuit, so both OPEN_MODE and RESTRICTED are read.
            Ok(Pdb { id, name, is_open: row.text()?.starts_with("READ") & !row.is("YES")? })
        })?;
        let has_root = pdbs.iter().any(|container| container.id == ROOT);
        pdbs.retain(|container| container.id > SEED);
        Ok(Self { has_root, pdbs })
    }

    /// Checks that the PDBs to capture are visible. Otherwise the connector would silently capture
    /// nothing.
    pub(crate) fn check_named(&self, named: &[String]) -> Result<(), SessionError> {
        let is_seen =
            |name: &&String| self.pdbs.iter().any(|pdb| pdb.name.eq_ignore_ascii_case(name));
        let fault = match named.iter().find(|name| !is_seen(name)) {
            Some(name) => {
                format!("cdc.database.pdbs lists {name}, which is not visible to the user")
            }
            None if self.has_root && self.pdbs.is_empty() => {
                "no pluggable database is visible to the user".to_owned()
            }
            None => return Ok(()),
        };
        let seen = joined(self.pdbs.iter().map(|pdb| &pdb.name), ", ");
        let hint = if self.has_root { "; a common user needs CONTAINER_DATA=ALL" } else { "" };
        Err(SessionError::new(ErrorClass::Unfit, format!("{fault} (seen: [{seen}]){hint}")))
    }

    /// Checks that the PDBs to capture are open. Dictionary views silently omit a closed or
    /// restricted container, so its tables would appear to be dropped.
    pub(crate) fn check_open(&self, named: &[String]) -> Result<(), SessionError> {
        let Some(closed) = self.pdbs.iter().find(|pdb| !pdb.is_open && pdb.is_among(named)) else {
            return Ok(());
        };
        let message = format!("pluggable database {} is closed or restricted", closed.name);
        Err(SessionError::new(ErrorClass::Transient, message))
    }

    /// Returns the `CON_ID` of a table's container, or `None` if the container no longer exists.
    pub(crate) fn id_of(&self, pdb: Option<&str>) -> Option<u32> {
        pdb.map_or(Some(0), |name| self.pdbs.iter().find(|pdb| pdb.name == name).map(|pdb| pdb.id))
    }

    pub(crate) fn name_of(&self, id: u32) -> Option<String> {
        self.pdbs.iter().find(|pdb| pdb.id == id).map(|pdb| pdb.name.clone())
    }
}
