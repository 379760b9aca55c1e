//! Reconciles the stored layouts with the dictionary at startup.

use std::sync::Arc;

use highwater_connector::advice;

use super::column_edit::ColumnEdit;
use super::identity::{Identity, Predecessor};
use super::key::Key;
use super::versions::{LayoutVersion, Layouts, TableVersions, move_position};
use crate::{Code, Cursor, Marks, OracleError, Scn, TableLayout, TableName};

/// The SCN of a table's last DDL statement, if Oracle can still derive it from the statement's
/// time. [`TIME_SLACK_US`](super::TIME_SLACK_US) is added to that time as a safety margin.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LastDdl {
    /// The table's last DDL is too old for the database to map its time to an SCN (ORA-08180). It
    /// is then at least several days old.
    LongAgo,
    /// The table's last DDL was at this SCN, according to `TIMESTAMP_TO_SCN`.
    At(Scn),
}

impl LastDdl {
    pub(crate) fn is_after(self, scn: Scn) -> bool {
        matches!(self, Self::At(ddl) if ddl > scn)
    }
}

/// Describes which redo, if any, was skipped before this task start. DDL statements in skipped redo
/// are never mined.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Skipped {
    Nothing,
    /// An operator moved the offset forward from this SCN.
    From(Scn),
    /// No offset is stored, so the DDL statements since the table definitions were stored are not
    /// mined.
    Unknown,
}

impl Skipped {
    /// Returns true if the skipped redo may have DDL on a table whose version begins at `from`.
    pub(crate) fn may_hide(self, last_ddl: LastDdl, from: Scn) -> bool {
        match self {
            Self::Nothing => false,
            Self::From(scn) => last_ddl.is_after(scn),
            Self::Unknown => last_ddl.is_after(from),
        }
    }
}

/// The decision about a stored layout that differs from the dictionary.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum LayoutDecision {
    /// Keep the stored layout. The DDL that explains the difference is still to be mined.
    Keep,
    /// Use the dictionary's layout from now on.
    Adopt,
    /// The stored layout differs from the dictionary's, and no DDL that is still to be mined
    /// explains the difference.
    Mismatch,
}

impl Layouts {
    /// Loads the stored versions of the table definitions at startup.
    ///
    /// A version is discarded if it begins after `resume` and its record key conflicts with the
    /// current key settings. That version is recreated from the data dictionary when its DDL
    /// statement is mined again.
    pub fn restore(&mut self, stored: impl IntoIterator<Item = LayoutVersion>, resume: &Cursor) {
        for mut version in stored {
            if version.identity.is_sighting {
                self.restore_sighting(version);
                continue;
            }
            version.upgrade();
            self.objects.restore(&version);
            let is_useful =
                version.began_by(resume) || self.rules.allow(&version.table, &version.key);
            let versions = self.tables.entry(version.table.clone()).or_default();
            versions.restore(version, is_useful);
        }

        for versions in self.tables.values_mut() {
            let held = versions.held_at(resume).filter(|it| !it.identity.has_ended).cloned();
            versions.set_current(held);
        }
        self.forget_used_sightings();
        self.prune(resume);
    }

    /// Continues each table from its last version, for a connector that starts over at SCN `at`.
    /// Returns the versions to store.
    ///
    /// After RESETLOGS, stored SCNs and redo addresses can lie ahead of the new ones. A restart would
    /// then return to an older version, and wait for statements that are never mined again.
    pub(crate) fn start_over(&mut self, at: Scn) -> Vec<Arc<LayoutVersion>> {
        let last = self.tables.values().filter_map(|versions| versions.all().last());
        let is_live = |it: &&Arc<LayoutVersion>| !it.identity.has_ended && !self.has_later_name(it);
        let live = Vec::from_iter(last.filter(is_live).cloned());
        self.tables.values_mut().for_each(|versions| versions.set_current(None));
        let mut renewed = Vec::new();
        for last in live {
            let versions = self.tables.entry(last.table.clone()).or_default();
            if last.ddl.is_none() && last.from <= at {
                versions.set_current(Some(last));
                continue;
            }
            let from = last.from.min(at);
            let next = versions.push(LayoutVersion { ddl: None, from, ..versions.repeat(&last) });
            self.objects.restore(&next);
            renewed.push(next);
        }
        renewed
    }

    /// Starts or resumes capturing a table. Returns a new version if one is needed; it must be
    /// stored before any row refers to it.
    ///
    /// # Errors
    /// Fails with CDC-6003 if the stored layout differs from the dictionary and no unread DDL
    /// explains it, and with CDC-3001 if the table has no key.
    pub fn begin(
        &mut self,
        layout: TableLayout,
        last_ddl: LastDdl,
        resume: &Cursor,
    ) -> Result<Option<Arc<LayoutVersion>>, OracleError> {
        let (layout, key) = self.keyed(layout)?;
        // The dictionary shows a DDL statement that is still to be mined.
        let is_ahead = last_ddl.is_after(resume.scn);
        let rules = self.rules.clone();
        let has_missed = self.may_have_missed(&layout.name);
        let is_followed = self.follows_names(&layout.name);
        let versions = self.tables.entry(layout.name.clone()).or_default();
        let Some(current) = versions.current() else {
            // The layout applies since the last DDL, because rows of private strands or of a
            // rewound position may precede the start. Rows before an unread DDL have no known
            // layout.
            let from = match last_ddl {
                LastDdl::At(ddl) => ddl,
                LastDdl::LongAgo if versions.all().is_empty() => Scn(0),
                LastDdl::LongAgo => resume.scn,
            };
            let mut version = version_from_dictionary(versions, layout, key, from, true);
            version.identify(Predecessor::None, &ColumnEdit::None, &self.is_excluded);
            for before in self.renamed.get(&version.table).into_iter().chain(versions.all().last())
            {
                version.replace(before, &self.is_excluded);
            }
            return Ok(Some(self.push(version)));
        };

        let skipped = if versions.was_only_waiting { Skipped::Nothing } else { self.skipped };
        let has_skipped = skipped != Skipped::Nothing;
        if current.fits(&layout, &key) {
            // Skipped statements may have given the same names to other columns.
            if !has_missed && !skipped.may_hide(last_ddl, current.from) {
                versions.confirm();
                return Ok(None);
            }
            let mut version = version_from_dictionary(versions, layout, key, resume.scn, !is_ahead);
            version.identify(Predecessor::Same(current), &ColumnEdit::None, &self.is_excluded);
            version.distrust_names(current, true, &self.is_excluded);
            return Ok((has_missed || version.identity.is_unproven).then(|| self.push(version)));
        }

        let is_key_allowed = rules.allow(&layout.name, &current.key);
        match decide_layout(current, &layout, is_key_allowed, is_ahead, &resume.marks) {
            LayoutDecision::Keep => {
                versions.may_have_skipped |= resume.marks == Marks::None;
                Ok(None)
            }
            LayoutDecision::Adopt => {
                let mut version =
                    version_from_dictionary(versions, layout, key, resume.scn, !is_ahead);
                version.identify(Predecessor::Same(current), &ColumnEdit::None, &self.is_excluded);
                // Unmined statements may have given a hidden column's name to another column.
                let may_reuse = has_missed || (has_skipped && current.columns != version.columns);
                version.distrust_names(current, may_reuse, &self.is_excluded);
                if is_followed && versions.was_only_waiting {
                    version.trust_key(current, &self.is_excluded);
                }
                Ok(Some(self.push(version)))
            }
            LayoutDecision::Mismatch => Err(mismatch(&layout.name, current.number, resume.scn)),
        }
    }
}

/// Decides whether to keep a table's stored definition or to switch to the definition in the data
/// dictionary.
///
/// A different record key is accepted, because the configuration may have changed. Different
/// columns are accepted if an operator set the position manually, which shows in its lack of redo
/// addresses.
fn decide_layout(
    current: &LayoutVersion,
    layout: &TableLayout,
    is_key_allowed: bool,
    is_ahead: bool,
    marks: &Marks,
) -> LayoutDecision {
    let same_columns = current.columns == layout.columns;
    match (same_columns, is_ahead) {
        (true, _) if !is_key_allowed => LayoutDecision::Adopt,
        (_, true) => LayoutDecision::Keep,
        (true, false) => LayoutDecision::Adopt,
        (false, false) if *marks == Marks::None => LayoutDecision::Adopt,
        (false, false) => LayoutDecision::Mismatch,
    }
}

/// Creates a version from the dictionary's layout, without a DDL position and without ids.
fn version_from_dictionary(
    versions: &TableVersions,
    layout: TableLayout,
    key: Key,
    from: Scn,
    is_exact: bool,
) -> LayoutVersion {
    LayoutVersion {
        table: layout.name,
        number: versions.next_number(),
        from,
        ddl: None,
        is_exact,
        columns: layout.columns,
        key,
        logging: layout.logging,
        identity: Identity::default(),
    }
}

fn mismatch(table: &TableName, number: u32, scn: Scn) -> OracleError {
    OracleError::new(
        Code::SchemaMismatch,
        format!(
            "schema version {number} of {table}, in effect at SCN {scn}, has different columns than the data \
             dictionary, and the last DDL on the table is older than that SCN, so a DDL statement was missed"
        ),
        advice!(
            "move the position back to before the DDL: {}; if that redo is no longer available, set \
             resume_scn to {scn} to use the data dictionary's schema from that SCN, and reload the table",
            move_position("SCN")
        ),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::key::{KeyRules, KeySource, MissingKey};
    use crate::schema::sample::{self, cursor, point, version};

    fn with_rules(overrides: &str) -> Layouts {
        let rules = KeyRules::parse(overrides, MissingKey::Fail).unwrap();
        Layouts::new(rules, Arc::new(|_, _| false))
    }

    fn restored(overrides: &str, stored: Vec<LayoutVersion>, resume: &Cursor) -> Layouts {
        let mut layouts = with_rules(overrides);
        layouts.restore(stored, resume);
        layouts
    }

    fn current(layouts: &Layouts) -> u32 {
        layouts.current(&sample::table()).unwrap().number
    }

    fn by_ddl(number: u32, scn: u64) -> LayoutVersion {
        LayoutVersion { ddl: Some(point(1, scn, scn)), ..version(number, scn) }
    }

    #[test]
    fn first_layout_applies_from_the_last_ddl() {
        for (last_ddl, from) in
            [(LastDdl::LongAgo, 0), (LastDdl::At(Scn(400)), 400), (LastDdl::At(Scn(501)), 501)]
        {
            let mut layouts = with_rules("");
            let begun =
                layouts.begin(sample::layout(&["ID"]), last_ddl, &cursor(500, None)).unwrap();
            let begun = begun.unwrap();
            assert_eq!((begun.number, begun.from, begun.is_exact), (1, Scn(from), true));
            assert_eq!(begun.key.source, KeySource::PrimaryKey);
            assert_eq!(current(&layouts), 1);
        }
    }

    #[test]
    fn restart_resumes_with_the_version_at_the_cursor() {
        let stored = vec![version(1, 100), by_ddl(2, 200), by_ddl(3, 300)];
        for (resume, number) in [(150, 1), (200, 2), (299, 2), (300, 3), (50, 1)] {
            let resume = cursor(resume, Some(resume));
            let mut layouts = restored("", stored.clone(), &resume);
            assert_eq!(current(&layouts), number, "{resume:?}");
            let begun = layouts.begin(sample::layout(&["ID"]), LastDdl::At(Scn(1)), &resume);
            assert_eq!(begun.unwrap(), None);
        }
        let layouts = restored("", stored, &cursor(299, Some(299)));
        assert!(layouts.numbered(&sample::table(), 1).is_err(), "too old to be of use");
        assert!(layouts.numbered(&sample::table(), 3).is_ok(), "its DDL is read again");
    }

    #[test]
    fn changed_columns_require_an_unread_ddl() {
        let begin = |last_ddl, resume: &Cursor| {
            let mut layouts = restored("", vec![version(1, 100)], resume);
            layouts.begin(sample::layout(&["ID", "NEW"]), last_ddl, resume)
        };
        let resume = cursor(500, Some(5));
        assert_eq!(begin(LastDdl::At(Scn(501)), &resume), Ok(None));
        for last_ddl in [LastDdl::At(Scn(500)), LastDdl::LongAgo] {
            let error = begin(last_ddl, &resume).unwrap_err();
            assert_eq!(error.code, Code::SchemaMismatch);
            assert!(error.what.contains("HR.T") && error.what.contains("500"), "{error}");
        }
        let by_hand = begin(LastDdl::LongAgo, &cursor(500, None)).unwrap().unwrap();
        assert_eq!((by_hand.number, by_hand.from, by_hand.is_exact), (2, Scn(500), true));
    }

    #[test]
    fn changed_logging_creates_a_version() {
        let resume = cursor(500, Some(5));
        let mut layout = sample::layout(&["ID"]);
        layout.logging = crate::SupplementalLogging::None;
        let mut layouts = restored("", vec![version(1, 100)], &resume);
        assert_eq!(layouts.begin(layout.clone(), LastDdl::At(Scn(600)), &resume), Ok(None));
        let begun = layouts.begin(layout, LastDdl::LongAgo, &resume).unwrap().unwrap();
        assert_eq!((begun.number, current(&layouts)), (2, 2));
    }

    #[test]
    fn changed_key_setting_applies_at_once_and_to_replayed_ddl() {
        let resume = cursor(150, Some(150));
        let mut layouts = restored("hr.t:id", vec![version(1, 100), by_ddl(2, 200)], &resume);
        let begun = layouts.begin(sample::layout(&["ID"]), LastDdl::At(Scn(600)), &resume);
        let begun = begun.unwrap().unwrap();
        // Number 2 stays taken: its description is stored.
        assert_eq!((begun.number, begun.key.source.clone()), (3, KeySource::Override));
        assert!(!begun.is_exact);
        assert!(layouts.numbered(&sample::table(), 2).is_err());
    }

    #[test]
    fn a_table_that_lost_its_key_is_refused() {
        let mut layout = sample::layout(&["ID"]);
        layout.primary_key.clear();
        let error = with_rules("").begin(layout, LastDdl::LongAgo, &cursor(1, None)).unwrap_err();
        assert_eq!(error.code, Code::Decode);
    }
}
