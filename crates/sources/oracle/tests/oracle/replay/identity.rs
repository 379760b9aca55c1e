//! Tests of the table and column ids in table descriptions, and of the structured schema changes in
//! DDL records.

use highwater_connector::{RecordKind, TableDescription, TableIdentity};
use highwater_oracle::engine::EngineStart;
use highwater_oracle::mining::table_filter::ColumnFilter;
use highwater_oracle_sim::{Quirk, Simulation};
use serde_json::Value;

use crate::replay::checker::value;
use crate::replay::runs::Journal;
use crate::replay::watch::{Watch, sparing};

fn descriptions(watch: &Watch) -> Vec<TableDescription> {
    let records = watch.records().into_iter();
    let stored = records.filter(|record| record.kind == RecordKind::TableDescription);
    stored.map(|record| serde_json::from_value(value(&record)).unwrap()).collect()
}

/// Restarts an engine from the offset of `first`, with `tables` as the stored table descriptions
/// and with no columns excluded or masked.
fn restart(simulation: &Simulation, first: &Watch, tables: Vec<TableDescription>) -> Watch {
    let start = EngineStart { offset: Some(first.offset()), tables, ..EngineStart::default() };
    let session = Box::new(simulation.session());
    let mut watch =
        Watch::resume(simulation, session, (start, Journal(Vec::new())), |_| {}).unwrap();
    watch.run();
    watch
}

#[test]
fn a_ddl_record_names_what_its_statement_did() {
    let simulation = Simulation::at(sparing(1).with(Quirk::Ddl), 100);
    let records = Watch::first(&simulation, |_| {}).run().records();
    let envelopes = records.iter().filter(|record| record.hw.is_some()).map(value);
    let adds_column =
        |envelope: &Value| envelope["ddl"].as_str().is_some_and(|sql| sql.contains(" ADD ("));
    let additions: Vec<Value> = envelopes.filter(adds_column).collect();
    assert!(!additions.is_empty());
    for envelope in additions {
        assert_eq!(envelope["schema_change"]["actions"][0]["action"], "column_added", "{envelope}");
    }
}

#[test]
fn descriptions_without_ids_get_them_at_the_first_start() {
    let simulation = Simulation::at(sparing(1), 100);
    let mut first = Watch::first(&simulation, |_| {});
    let mut released = descriptions(first.run());
    for table in &mut released {
        table.identity = TableIdentity::default();
        table.columns.iter_mut().for_each(|column| column.id = None);
        table.notes.as_mut().unwrap().as_object_mut().unwrap().remove("identity");
    }
    let second = restart(&simulation, &first, released.clone());
    let adopted = descriptions(&second);
    let keys =
        |tables: &[TableDescription]| tables.iter().map(TableDescription::key).collect::<Vec<_>>();
    assert!(!released.is_empty() && keys(&adopted) == keys(&released));
    assert!(
        adopted.iter().all(|table| table.identity.id.is_some() && table.columns[0].id.is_some())
    );
    assert_eq!(descriptions(&restart(&simulation, &second, adopted)), []);
}

#[test]
fn a_column_whose_exclusion_is_removed_is_described_again() {
    let simulation = Simulation::at(sparing(1), 100);
    let filter = ColumnFilter::new(&[r".*\.CUSTOMER".to_owned()], false).unwrap();
    let mut first = Watch::first(&simulation, |settings| settings.columns = filter);
    let stored = descriptions(first.run());
    let has_column =
        |table: &TableDescription| table.columns.iter().any(|column| column.name == "CUSTOMER");
    assert!(!stored.iter().any(has_column));
    let again = descriptions(&restart(&simulation, &first, stored));
    assert!(!again.is_empty() && again.iter().all(has_column));
}
