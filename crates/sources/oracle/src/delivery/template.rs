//! The template of topic names, such as `${prefix}.${schema}.${table}`.

use crate::TableName;

/// One part of a parsed template: literal text or a variable.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Piece {
    Text(String),
    Pdb,
    Schema,
    Table,
}

/// A parsed topic name template.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Template(Vec<Piece>);

impl Template {
    /// Parses `cdc.topic.template`. The default joins the prefix, the PDB (if `has_containers`),
    /// the schema and the table.
    ///
    /// # Errors
    /// Returns a message if a variable is unknown or has no closing brace.
    pub fn new(
        template: Option<&str>,
        prefix: &str,
        database: &str,
        has_containers: bool,
    ) -> Result<Self, String> {
        let default = if has_containers {
            "${prefix}.${pdb}.${schema}.${table}"
        } else {
            "${prefix}.${schema}.${table}"
        };
        let mut pieces = Vec::new();
        let mut rest = template.unwrap_or(default);
        while let Some((text, variable)) = rest.split_once("${") {
            pieces.push(Piece::Text(text.to_owned()));
            let end = variable.split_once('}');
            let (name, after_variable) =
                end.ok_or_else(|| format!("${{{variable} has no closing brace"))?;
            pieces.push(match name {
                "prefix" => Piece::Text(prefix.to_owned()),
                "database" => Piece::Text(database.to_owned()),
                "pdb" => Piece::Pdb,
                "schema" => Piece::Schema,
                "table" => Piece::Table,
                other => return Err(unknown(other)),
            });
            rest = after_variable;
        }
        pieces.push(Piece::Text(rest.to_owned()));
        Ok(Self(pieces))
    }

    /// Returns a table's topic name, before characters that Kafka rejects are replaced.
    pub(crate) fn fill(&self, table: &TableName) -> String {
        let piece = |piece: &'_ Piece| match piece {
            Piece::Text(text) => text.clone(),
            Piece::Pdb => table.pdb.clone().unwrap_or_default(),
            Piece::Schema => table.owner.clone(),
            Piece::Table => table.table.clone(),
        };
        self.0.iter().map(piece).collect()
    }
}

fn unknown(name: &str) -> String {
    format!(
        "${{{name}}} is an unknown variable; valid variables are prefix, pdb, schema, table and database"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filled(template: Option<&str>, pdb: Option<&str>) -> String {
        let table = TableName {
            pdb: pdb.map(str::to_owned),
            owner: "HR".to_owned(),
            table: "EMP".to_owned(),
        };
        Template::new(template, "shop", "ORCL", pdb.is_some()).unwrap().fill(&table)
    }

    #[test]
    fn template_variables_are_substituted() {
        assert_eq!(filled(None, None), "shop.HR.EMP");
        assert_eq!(filled(None, Some("PDB1")), "shop.PDB1.HR.EMP");
        let all = "x-${database}/${pdb}/${schema}${table}-${prefix}$";
        assert_eq!(filled(Some(all), Some("P")), "x-ORCL/P/HREMP-shop$");
        assert_eq!(filled(Some("all"), None), "all");
    }

    #[test]
    fn invalid_template_is_rejected() {
        for (template, part) in
            [("${owner}", "${owner} is an unknown variable"), ("a${table", "no closing")]
        {
            let error = Template::new(Some(template), "p", "d", false).unwrap_err();
            assert!(error.contains(part), "{error}");
        }
    }
}
