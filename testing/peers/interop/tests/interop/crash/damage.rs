//! Self-test of the crash test's checker. Corrupts the final log contents in each way that a log
//! could fail, and asserts that the checker reports the corruption.

use std::fs;
use std::path::Path;

use crate::crash::checker::{Ending, judge};
use crate::crash::indexes;
use crate::crash::ledger::{Ledger, Outcome, Record, Sent};
use crate::crash::topics::{AGED, COPIES, PLAIN, PartitionId};

/// An offset beyond every record.
const FAR: i64 = 1 << 40;

const PLACE: PartitionId = (PLAIN.name, 0);

type Damage = fn(&Ledger, &mut Ending);

/// Each corruption, with the text that the checker must report for it.
const DAMAGES: [(&str, Damage); 8] = [
    ("was acknowledged and is lost", |ledger, ending| {
        let of_plain = ledger.acknowledged.iter().find(|(place, _)| *place == PLACE);
        ending.committed.records.get_mut(&PLACE).unwrap().remove(&of_plain.unwrap().1);
    }),
    ("was shown and is lost", |_, ending| {
        ending.uncommitted.records.get_mut(&PLACE).unwrap().pop_first();
    }),
    ("became", |_, ending| {
        let mut first = ending.uncommitted.records.get_mut(&PLACE).unwrap().first_entry().unwrap();
        first.get_mut().id = "another".into();
    }),
    ("and at", |_, ending| {
        let records = ending.uncommitted.records.get_mut(&PLACE).unwrap();
        let first = records.values().next().unwrap().clone();
        records.insert(FAR, first);
    }),
    ("was aborted, and", |ledger, ending| {
        let sent = of_plain(ledger, Outcome::Aborted);
        let records = ending.committed.records.get_mut(&sent.place).unwrap();
        records.insert(sent.offset.unwrap(), sent.record);
    }),
    ("was committed, ", |ledger, ending| {
        let sent = of_plain(ledger, Outcome::Committed);
        ending.committed.records.get_mut(&sent.place).unwrap().remove(&sent.offset.unwrap());
    }),
    ("has 2 copies", |_, ending| {
        let records = ending.committed.records.get_mut(&(COPIES.name, 0)).unwrap();
        let Record { id, key } = records.values().next().unwrap().clone();
        records.insert(FAR, Record { id: format!("{id}/again").into(), key });
    }),
    ("was deleted up to", |_, ending| {
        for place in AGED.places() {
            ending.committed.ranges.get_mut(&place).unwrap().low = 0;
        }
    }),
];

/// Returns a record that was sent to the `PLAIN` topic in a transaction that ended with `outcome`.
fn of_plain(ledger: &Ledger, outcome: Outcome) -> Sent {
    let ended = ledger.transactions.values().filter(|one| one.outcome == outcome);
    let mut sent = ended.flat_map(|one| &one.sent);
    sent.find(|sent| sent.place.0 == PLAIN.name && sent.offset.is_some()).unwrap().clone()
}

pub fn is_noticed(ledger: &Ledger, ending: &Ending) {
    for (words, damage) in DAMAGES {
        let mut damaged = ending.clone();
        damage(ledger, &mut damaged);
        let faults = judge(ledger, &damaged);
        assert!(faults.iter().any(|fault| fault.contains(words)), "not {words}: {faults:#?}");
    }
}

/// Corrupts an entry in the middle of an offset index, and asserts that the comparison with a
/// rebuilt index detects it. Log startup does not detect this corruption.
pub fn of_an_index_is_noticed(data: &Path) {
    let index = data.join("plain-0/00000000000000000000.index");
    let mut content = fs::read(&index).unwrap();
    let middle = content.len() / 16 * 8 + 7;
    content[middle] ^= 1;
    fs::write(&index, content).unwrap();
    let different = indexes::compare(data).different;
    assert!(different.len() == 1 && different[0].contains("plain-0"), "{different:#?}");
}
