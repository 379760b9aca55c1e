use crate::engine::state::Departures;
use crate::mining::fake::table;
use crate::{ObjectId, Scn};

const fn object(number: u64) -> ObjectId {
    ObjectId { container: 0, number }
}

/// Returns the departures of two partitions of `HR.T`, and of `HR.U`.
fn two_tables() -> Departures {
    let mut departures = Departures::default();
    departures.add(object(1), table("T"), Scn(200));
    departures.add(object(2), table("T"), Scn(200));
    departures.add(object(3), table("U"), Scn(300));
    departures
}

#[test]
fn the_partitions_of_a_table_return_together() {
    let mut departures = two_tables();

    assert_eq!(
        departures.take_table_of(object(2)),
        [(object(1), table("T")), (object(2), table("T"))]
    );
    assert_eq!(departures.former_table(object(3)), Some(&table("U")));
}

#[test]
fn departures_end_once_after_the_last_statement() {
    let mut departures = two_tables();
    assert!(!departures.are_over(Scn(300)));
    assert!(departures.are_over(Scn(301)));

    assert_eq!(departures.take_all().len(), 3);
    assert!(!departures.are_over(Scn(301)));
}
