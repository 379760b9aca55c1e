//! Recognizes the temporary work tables of online schema change tools, such as gh-ost and
//! `pg_repack`.
//!
//! A work table holds another table's rows under a name that no exclusion or mask matches (rule
//! R10). A source therefore captures one only if the include list has its exact name.

use std::sync::LazyLock;

use highwater_connector::Dialect;
use regex::Regex;

/// The maximum number of work tables that the status message lists by name.
const MAX_NAMES_IN_NOTICE: usize = 10;

/// The way in which one tool names its work tables.
struct NamingConvention {
    dialect: Dialect,
    tool: &'static str,
    /// The schema that the tool works in, if it has its own.
    schema: Option<&'static str>,
    /// A regular expression for the whole name of a work table. Its capture group, if any,
    /// identifies the table being rebuilt ([`WorkTable::original`]).
    pattern: &'static str,
}

impl NamingConvention {
    const fn new(dialect: Dialect, tool: &'static str, pattern: &'static str) -> Self {
        Self { dialect, tool, schema: None, pattern }
    }

    const fn within(self, schema: &'static str) -> Self {
        Self { schema: Some(schema), ..self }
    }
}

const CONVENTIONS: &[NamingConvention] = {
    use Dialect::{MySql, Oracle, Postgres, SqlServer};
    &[
        NamingConvention::new(Postgres, "pg_repack", r"(?:log|table)_\d+").within("repack"),
        NamingConvention::new(Postgres, "pg_reorg", r"(?:log|table)_\d+").within("reorg"),
        NamingConvention::new(Postgres, "pg_squeeze", r"tmp_(\d{5,10})"),
        NamingConvention::new(Postgres, "pg-osc", r"pgosc_(?:at|st|op_table)_.+"),
        NamingConvention::new(Postgres, "TimescaleDB compression", r"compress_hyper_\d+_\d+_chunk")
            .within("_timescaledb_internal"),
        NamingConvention::new(MySql, "Vitess", r"_vt_[a-zA-Z]{3,5}_[0-9a-f]{32}_\d{14}_?"),
        NamingConvention::new(MySql, "Vitess", r"_[0-9a-f_]{36}_\d{14}_vrepl"),
        NamingConvention::new(MySql, "gh-ost", r"_.+_(?:gho|ghc|ghk|del)"),
        NamingConvention::new(MySql, "pt-online-schema-change or Spirit", r"_.+_(?:new|old)"),
        NamingConvention::new(MySql, "Spirit", r"_.+_(?:chkpnt|old_\d{8}_\d{6})"),
        NamingConvention::new(MySql, "Spirit", r"_spirit_(?:sentinel|checkpoint)"),
        NamingConvention::new(MySql, "LHM", r"lhmn_.+|lhma_\d{4}(?:_\d{2}){5}_.+"),
        NamingConvention::new(MySql, "OnlineSchemaChange", r"(?:__osc_(?:new|chg|old)_|[nco]!).+"),
        NamingConvention::new(MySql, "oak-online-alter-table", r"__(?:oak|arc)_.+"),
        NamingConvention::new(MySql, "ALTER TABLE", r"#sql2?[-_].+"),
        NamingConvention::new(SqlServer, "SQL Server Management Studio", r"Tmp_(.+?)(?:_\d)?"),
        NamingConvention::new(SqlServer, "SQL Server Data Tools", r"tmp_ms_xx_.+"),
        NamingConvention::new(SqlServer, "SQL Compare", r"(?:tmp_rg_xx|RG_Recovery_\d+)_.+"),
        NamingConvention::new(Oracle, "DBMS_REDEFINITION", r"(?:MLOG|RUPD|REDEF)\$_.+"),
        NamingConvention::new(Oracle, "an online rebuild", r"SYS_JOURNAL_\d+|SYS_RMTAB\$\$_H\d+"),
    ]
};

static PATTERNS: LazyLock<Vec<(&NamingConvention, Regex)>> = LazyLock::new(|| {
    let compile = |convention: &'static NamingConvention| {
        Some((convention, Regex::new(&format!(r"(?s)\A(?:{})\z", convention.pattern)).ok()?))
    };
    CONVENTIONS.iter().filter_map(compile).collect()
});

/// A temporary table of an online schema change tool, such as gh-ost or `pg_repack`, recognized by
/// its name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WorkTable<'a> {
    /// The tool's name, for messages.
    pub tool: &'static str,
    /// The table that the tool is rebuilding: its name in the same schema, or its OID in
    /// PostgreSQL.
    ///
    /// It is set only for name patterns that ordinary tables can also match. Such a table counts as
    /// a work table only if the original exists.
    pub original: Option<&'a str>,
}

impl<'a> WorkTable<'a> {
    /// Returns the work table if `schema.table` is named like the temporary table of a known schema
    /// change tool. The match is case-sensitive.
    pub fn recognize(dialect: Dialect, schema: &str, table: &'a str) -> Option<Self> {
        let applies = |convention: &NamingConvention| {
            convention.dialect == dialect && convention.schema.is_none_or(|own| own == schema)
        };
        PATTERNS.iter().filter(|(convention, _)| applies(convention)).find_map(
            |(convention, regex)| {
                let original = regex.captures(table)?.get(1).map(|group| group.as_str());
                Some(Self { tool: convention.tool, original })
            },
        )
    }
}

/// Builds the status message that lists the temporary tables of schema change tools that are not
/// captured. Returns `None` if `names` is empty.
pub fn work_table_notice(names: impl IntoIterator<Item = impl ToString>) -> Option<String> {
    let mut names = names.into_iter();
    let named: Vec<String> =
        names.by_ref().take(MAX_NAMES_IN_NOTICE).map(|name| name.to_string()).collect();
    let more = match names.count() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    if named.is_empty() {
        return None;
    }

    Some(format!(
        "work tables of online rebuild tools are not captured: {}{more}; to capture one, add its \
         exact name to the table include list",
        named.join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::filter::Patterns;

    fn recognize(dialect: Dialect, name: &str) -> Option<WorkTable<'_>> {
        let (schema, table) = name.split_once('.').unwrap();
        WorkTable::recognize(dialect, schema, table)
    }

    #[test]
    fn work_tables_are_recognized() {
        assert_eq!(PATTERNS.len(), CONVENTIONS.len());
        for (dialect, names) in [
            (Dialect::Postgres, "repack.log_16384 repack.table_16384 s.pgosc_at_t_714a8b"),
            (Dialect::Postgres, "s.pgosc_st_t_714a8b s.pgosc_op_table_t"),
            (Dialect::MySql, "s._t_gho s._t_ghc s._t_20260101120000_del s.___t_new s._t_old"),
            (Dialect::MySql, "s.lhmn_t s.lhma_2026_01_02_03_04_05_000_t s._t_chkpnt s.__osc_chg_t"),
            (
                Dialect::MySql,
                "s._vt_hld_6ace8bcef73211ea87e9f875a4d24e90_20200915120410_ s.#sql-1_a",
            ),
            (Dialect::MySql, "s._6ace8bce_f732_11ea_87e9_f875a4d24e90_20200915120410_vrepl"),
            (Dialect::SqlServer, "dbo.tmp_ms_xx_t dbo.RG_Recovery_1_t"),
            (Dialect::Oracle, "S.MLOG$_T S.RUPD$_T S.SYS_JOURNAL_73001"),
        ] {
            for name in names.split(' ') {
                assert_eq!(recognize(dialect, name).map(|it| it.original), Some(None), "{name}");
            }
        }
    }

    #[test]
    fn a_common_name_depends_on_its_original() {
        assert_eq!(recognize(Dialect::SqlServer, "dbo.Tmp_t").unwrap().original, Some("t"));
        assert_eq!(recognize(Dialect::Postgres, "s.tmp_16384").unwrap().original, Some("16384"));
    }

    #[test]
    fn similar_names_are_ordinary_tables() {
        for (dialect, names) in [
            (Dialect::Postgres, "public.log_2026 repack.orders s._t_new s.tmp_2026 s.Tmp_t"),
            (
                Dialect::MySql,
                "s.t_new s.t_old s._new s._t_news s._vt_settings s.lhma_t repack.log_1",
            ),
            (Dialect::SqlServer, "dbo.tmp_t dbo._t_old"),
            (Dialect::Oracle, "S.MLOG S.SYS_JOURNAL_ENTRIES"),
        ] {
            for name in names.split(' ') {
                assert_eq!(recognize(dialect, name), None, "{name}");
            }
        }
    }

    #[test]
    fn only_a_literal_name_is_spelled_out() {
        let spells = |pattern: &str| {
            Patterns::new(&[pattern.to_owned()], false).unwrap().spells_out("s._t_new", "_t_new")
        };
        for pattern in ["s._t_new", r"S\._T_NEW", r"^s\._t_new$", r"s\.(a|_t_new)", r".*\._t_new"] {
            assert!(spells(pattern), "{pattern}");
        }
        for pattern in [".*", r"s\..*", r"s\._t_.*", ".*_t_new", "s._t_new.*", "other._t_new"] {
            assert!(!spells(pattern), "{pattern}");
        }
    }
}
