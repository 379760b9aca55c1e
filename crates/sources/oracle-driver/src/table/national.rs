//! The character set of NCHAR, NVARCHAR2 and NCLOB columns.
//!
//! The driver decodes these types as UTF-16, even if the server sends them in the national character set UTF8
//! (CESU-8). Most such values then decode without an error, to other characters.

use highwater_oracle::{ErrorClass, SessionError, TableRead};

use crate::cells::Cells;
use crate::link::Link;
use crate::statement::Statement;

pub(crate) const VIEW: &str = "NLS_DATABASE_PARAMETERS";

const NO_SUCH_VIEW: u32 = 942;

/// The character sets of one container; each pluggable database has its own.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum NationalCharset {
    Utf16,
    Utf8 { database_charset: String },
}

impl NationalCharset {
    pub(crate) fn read(link: &mut Link) -> Result<Self, SessionError> {
        match parameter(link, "NLS_NCHAR_CHARACTERSET") {
            Ok(name) if name == "AL16UTF16" => Ok(Self::Utf16),
            Ok(_) => Ok(Self::Utf8 { database_charset: parameter(link, "NLS_CHARACTERSET")? }),
            // The view is granted to PUBLIC, and also by the setup script in case a DBA has revoked that.
            Err(error) if error.ora == Some(NO_SUCH_VIEW) => {
                tracing::warn!(%error, "assuming that the national character set is AL16UTF16");
                Ok(Self::Utf16)
            }
            Err(error) => Err(error),
        }
    }

    /// Returns true if the query must convert national text to the database character set.
    ///
    /// # Errors
    /// If that conversion would replace characters.
    pub(crate) fn needs_conversion(&self, read: &TableRead<'_>) -> Result<bool, SessionError> {
        let Self::Utf8 { database_charset } = self else { return Ok(false) };
        let national = read.columns.iter().find(|column| column.column_type().is_national());
        match national.filter(|_| !matches!(&**database_charset, "AL32UTF8" | "UTF8")) {
            None => Ok(true),
            Some(column) => Err(SessionError::new(
                ErrorClass::Unfit,
                format!(
                    "cannot read {} column {} of {}: the driver does not support the national character set \
                     UTF8, and conversion to the database character set {database_charset} would lose \
                     characters; list the column in cdc.columns.exclude",
                    column.type_name, column.name, read.table
                ),
            )),
        }
    }
}

pub(super) fn parameter(link: &mut Link, name: &str) -> Result<String, SessionError> {
    let from = format!("{VIEW} WHERE PARAMETER = '{name}'");
    link.one(Statement::select("VALUE", &from), Cells::text)
}
