//! Checks that reading a simulated database through the driver and the wire protocol gives the same
//! results as reading the simulation directly.

use std::ops::ControlFlow;

use highwater_oracle::{
    ColumnLayout, ColumnValue, Dictionary, LogQuery, MiningStart, RedoRow, RowMark, RowQuery, Scn,
    Session, SessionError, TableLayout, TableRead, TableRow, TableRows,
};
use highwater_oracle_double::{ListenerConfig, Profile};
use highwater_oracle_sim::{Quirk, SimulationSettings};

use crate::rig::Rig;

pub(crate) fn rich(profile: Profile) -> Rig {
    use Quirk::{IndexOrganised, LobPieces, PartialXid, Partitions, SplitStatements, ZeroAddress};
    let quirks =
        [IndexOrganised, LobPieces, PartialXid, Partitions, SplitStatements, ZeroAddress].into();
    let settings = SimulationSettings {
        threads: 2,
        pdbs: 2,
        first_rows: 90,
        quirks,
        ..SimulationSettings::seeded(5)
    };
    let rig = Rig::new(settings, ListenerConfig { profile, ..ListenerConfig::default() });
    // No table can be read as of an SCN before a DDL on it.
    rig.simulation.run(600);
    rig
}

/// Runs `ask` through the driver and directly on the simulation, and returns both results.
fn both<T>(rig: &Rig, more: &[(&str, &str)], ask: impl Fn(&mut dyn Session) -> T) -> (T, T) {
    (ask(&mut *rig.session(more).unwrap()), ask(&mut rig.simulation.session()))
}

pub(crate) fn layouts(session: &mut dyn Session) -> Vec<TableLayout> {
    let mut tables: Vec<_> =
        session.table_objects().unwrap().into_iter().map(|it| it.table).collect();
    tables.sort();
    tables.dedup();
    let layout = |table| TableLayout {
        unique_indexes: Vec::new(),
        ..session.layout(table).unwrap().unwrap()
    };
    tables.iter().map(layout).collect()
}

#[test]
fn invisible_columns_are_captured_and_temporary_tables_are_not() {
    let rig = Rig::of(SimulationSettings::seeded(5));
    let say = |of: &str, it: &str| rig.instance.shape().said = [(of.into(), it.into())].into();
    say("CDB_TAB_COLS.HIDDEN_COLUMN", "YES");
    let (came, owed) = both(&rig, &[], layouts);
    assert_eq!(came, owed);
    say("CDB_OBJECTS.TEMPORARY", "Y");
    assert_eq!(rig.session(&[]).unwrap().layout(&owed[0].name), Ok(None));
}

#[test]
fn views_and_dictionary_match_the_simulation() {
    let rig = rich(Profile::V19);
    let (came, owed) = both(&rig, &[], |session| {
        let mut objects = session.table_objects().unwrap();
        objects.sort_by_key(|object| object.id);
        let times =
            [0, -60_000_000, 60_000_000].map(|us| session.scn_at(rig.simulation.time_us() + us));
        let views =
            (session.database(), session.threads(), session.open_transactions(), session.scn_at(0));
        (views, objects, layouts(session), times[1..].to_vec())
    });
    assert_eq!(came, owed);
    assert_eq!(rig.session(&[]).unwrap().utc_offset_s(), Ok(7_200));
}

fn rows(session: &mut dyn Session, query: &RowQuery) -> Vec<RedoRow> {
    let all = LogQuery { from: Scn(0), to: Scn::MAX, destination: 1, with_online: true };
    let mut logs = session.logs(&all).unwrap();
    logs.sort_by_key(|log| (log.thread, log.sequence, log.name.clone()));
    logs.dedup_by_key(|log| (log.thread, log.sequence));
    let start =
        MiningStart { start: logs[0].first, logs, end: Scn::MAX, dictionary: Dictionary::Online };
    session.start_mining(&start).unwrap();
    let mut rows = Vec::new();
    let mut keep = |row| {
        rows.push(row);
        ControlFlow::Continue(())
    };
    session.rows(query, &mut keep).unwrap();
    rows
}

#[test]
fn mining_query_selects_the_requested_rows() {
    for profile in [Profile::V19, Profile::V23] {
        let rig = rich(profile);
        let objects = rig.simulation.session().table_objects().unwrap();
        let all = RowQuery {
            marks: Vec::new(),
            from: Scn(0),
            until: Scn::MAX,
            objects: objects.iter().step_by(2).map(|object| object.id).collect(),
            tables: objects.iter().step_by(5).map(|object| object.table.clone()).collect(),
            unnamed_until: Scn::MAX,
            excluded_users: vec!["BATCH".to_owned(), "O'NEIL".to_owned()],
        };
        let every = rows(&mut rig.simulation.session(), &all);
        let at = every[every.len() / 2..].iter().find(|row| row.at.address.is_some()).unwrap().at;
        let behind = |thread, is_inclusive| RowQuery {
            marks: vec![RowMark { thread, address: at.address.unwrap(), is_inclusive }],
            from: at.scn,
            until: Scn(at.scn.0 + 300),
            unnamed_until: Scn(0),
            ..all.clone()
        };
        for query in [
            behind(Some(at.thread), true),
            behind(Some(at.thread), false),
            behind(None, true),
            all.clone(),
        ] {
            let (came, owed) =
                both(&rig, &[("cdc.mining.inlist.max", "2")], |session| rows(session, &query));
            assert!(
                owed.len() > 50 && came.len() == owed.len(),
                "{} of {}",
                came.len(),
                owed.len()
            );
            came.iter().zip(&owed).for_each(|(came, owed)| assert_eq!(came, owed));
        }
    }
}

/// Reads a table seven rows at a time. Returns the rows sorted, with numbers normalized.
pub(crate) fn table(
    session: &mut dyn Session,
    layout: &TableLayout,
    order: &[ColumnLayout],
) -> Result<Vec<String>, SessionError> {
    let (as_of, mut all) = (session.current_scn().unwrap(), Vec::<TableRow>::new());
    loop {
        let (frontier, before) =
            (all.last().map(|last| last.frontier.clone()).unwrap_or_default(), all.len());
        let rows = TableRows::Behind { order, frontier: &frontier, condition: None, limit: 7 };
        let read = TableRead {
            table: &layout.name,
            as_of,
            columns: &layout.columns,
            large_max_bytes: 3_000,
            rows,
        };
        let mut take = |row| {
            all.push(row);
            if all.len() < before + 7 { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        session.table_rows(&read, &mut take)?;
        if all.len() == before {
            let spelt = |values: &[ColumnValue]| {
                let text = format!("{values:?}").replace("\"0.", "\".").replace("\"-0.", "\"-.");
                // The driver's signed date masks print a space before a year of the common era.
                let unsigned = |text: String, digit: u8| {
                    text.replace(&format!("\" {digit}"), &format!("\"{digit}"))
                };
                (0..10).fold(text, unsigned)
            };
            let mut all: Vec<_> = all.iter().map(|row| spelt(&row.values)).collect();
            all.sort();
            return Ok(all);
        }
    }
}

#[test]
fn every_row_is_read_once_by_key_and_by_rowid() {
    let rig = rich(Profile::V19);
    for layout in layouts(&mut rig.simulation.session())
        .into_iter()
        .filter(|it| it.name.pdb.as_deref() == Some("PDB2"))
    {
        let column =
            |name: &String| layout.columns.iter().find(|it| it.name == *name).unwrap().clone();
        let key: Vec<_> = layout.primary_key.iter().map(column).collect();
        // The first column of a composite key need not be unique.
        let reversed: Vec<_> = key.iter().rev().cloned().collect();
        let owed = table(&mut rig.simulation.session(), &layout, &key).unwrap();
        let has_row_ids = layout.name.table != "PRICES";
        for order in [&key[..], &reversed].into_iter().chain(has_row_ids.then_some(&[][..])) {
            let [came, in_parallel] = ["1", "3"].map(|threads| {
                let keys = [("cdc.snapshot.fetch.size", "4"), ("cdc.snapshot.threads", threads)];
                table(&mut *rig.session(&keys).unwrap(), &layout, order).unwrap()
            });
            assert!(in_parallel == came, "{} by {order:?} in parallel", layout.name);
            assert!(
                came == owed && (came.len() > 20 || layout.name.table == "SALES"),
                "{} by {order:?}",
                layout.name
            );
        }
    }
}

#[test]
fn national_text_is_read_correctly_if_the_national_character_set_is_utf8() {
    let rig = rich(Profile::V23);
    rig.instance.shape().national_utf8 = Some("AL32UTF8".to_owned());
    let mut layouts = layouts(&mut rig.simulation.session());
    layouts.retain(|it| it.columns.iter().any(|column| column.column_type().is_national()));
    assert!(["DOCS", "ITEMS"].iter().all(|name| layouts.iter().any(|it| it.name.table == *name)));
    for layout in &layouts {
        let (came, owed) = both(&rig, &[], |session| table(session, layout, &[]).unwrap());
        assert!(came == owed && !owed.concat().is_ascii(), "{}", layout.name);
    }
}
