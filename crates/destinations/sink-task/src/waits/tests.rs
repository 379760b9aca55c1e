//! The rules that random histories rarely meet. `tests/destination/histories.rs` has those histories.

use highwater_connector::ErrorKind;

use super::*;

fn at(offset: i64) -> Applied {
    Applied { next_offset: Some(offset), topic_id: Some("first".to_owned()), ..Applied::default() }
}

fn row(table: &str) -> Subject {
    Subject::new(TableRef::named(table), Effect::Row)
}

fn stop(waits: &mut Waits, table: &str, offset: i64, kind: StopKind) {
    let error = ConnectorError::stop("REFUSED", ErrorKind::Data, "it is refused", "accept it");
    assert!(waits.stop(table, Some(offset), kind, error));
}

fn notes(waits: &Waits) -> Vec<String> {
    waits.changes().into_iter().filter_map(|(_, note)| note).collect()
}

/// Returns the notes of table `a`, which has waited at offset 15 until the head has reached `head`.
fn waiting_until(head: i64) -> Vec<String> {
    let mut waits = Waits::new(&at(10), &[], Holds::default());
    stop(&mut waits, "a", 15, StopKind::Refused(Reach::Table));
    waits.advance(&at(head));
    notes(&waits)
}

#[test]
fn a_review_ties_no_parent_but_an_error_does() {
    let parent = Subject { children: vec![TableRef::named("child")], ..row("parent") };
    for (kind, cause) in
        [(StopKind::Review, None), (StopKind::Refused(Reach::Cascades), Some("child"))]
    {
        let mut waits = Waits::new(&at(0), &[], Holds::default());
        stop(&mut waits, "child", 3, kind);
        assert_eq!(waits.withhold(&parent, 2), None);
        assert_eq!(waits.withhold(&parent, 4).as_deref(), cause);
        assert_eq!(waits.withhold(&row("parent"), 5).as_deref(), cause);
    }
}

#[test]
fn a_new_task_skips_ahead_once_its_table_has_stopped_again() {
    let mut waits = Waits::new(&at(50_000), &waiting_until(50_000), Holds::default());
    assert_eq!(waits.begin().unwrap().next_offset, Some(10));
    assert!(!waits.can_skip_ahead());

    stop(&mut waits, "a", 15, StopKind::Refused(Reach::Table));
    assert!(!waits.can_skip_ahead());
    waits.withhold(&row("a"), 15);
    waits.advance(&at(20));
    assert!(waits.can_skip_ahead());
    let mut next = Waits::new(&at(50_000), &notes(&waits), waits.into_holds());
    assert_eq!(next.begin(), None);
    assert_eq!(next.status().needed_from, Some(10));
}

#[test]
fn a_table_that_stops_at_a_later_record_has_its_records_scanned() {
    let mut waits = Waits::new(&at(50_000), &waiting_until(50_000), Holds::default());
    waits.begin();
    stop(&mut waits, "a", 18, StopKind::Refused(Reach::Table));
    waits.withhold(&row("a"), 18);
    waits.advance(&at(20));
    assert!(!waits.can_skip_ahead());
    assert_eq!(waits.behind()["a"], 18);
}

#[test]
fn only_deleted_records_of_the_table_are_a_gap() {
    for (first, lost, position) in [(15, 0, Some(15)), (16, 1, Some(16)), (100, 1, None)] {
        let mut waits = Waits::new(&at(100), &waiting_until(100), Holds::default());
        assert_eq!(waits.give_up_before(first).len(), lost);
        assert_eq!(waits.begin().and_then(|start| start.next_offset), position);
    }
}

#[test]
fn a_recreated_topic_is_a_gap_and_a_reset_is_not() {
    let recreated = Applied { topic_id: Some("second".to_owned()), ..Applied::default() };
    for (head, lost) in [(recreated, 1), (Applied::default(), 0), (at(12), 0)] {
        let mut waits = Waits::new(&head, &waiting_until(100), Holds::default());
        assert_eq!(waits.give_up_before(0).len(), lost);
        assert_eq!(waits.changes(), [("wait:a".to_owned(), None)]);
    }
}

#[test]
fn a_stored_position_is_read() {
    let note = r#"{"waiting_table":"s.a","offset":7,"from":{"next_offset":5,"marks":{}}}"#;
    let notes = [r#"{"id":"t1","lacks_rows":true}"#.to_owned(), note.to_owned()];
    assert_eq!(waiting_tables(&notes), ["s.a".to_owned()].into());
    assert_eq!(Waits::new(&at(9), &notes, Holds::default()).behind()["s.a"], 7);
}

#[test]
fn a_review_does_not_hold_the_root_that_its_table_joins() {
    let mut waits = Waits::new(&at(0), &[], Holds::default());
    stop(&mut waits, "new", 1, StopKind::Review);
    let partition = |name| Subject { relatives: vec![TableRef::named("root")], ..row(name) };
    assert!(waits.withhold(&partition("new"), 2).is_some());
    assert_eq!(waits.withhold(&partition("old"), 3), None);
}

#[test]
fn a_new_task_finds_a_truncate_that_no_task_has_acted_on() {
    let mut notes = waiting_until(50_000);
    for _ in 0..2 {
        let mut waits = Waits::new(&at(50_000), &notes, Holds::default());
        waits.begin();
        stop(&mut waits, "a", 15, StopKind::Refused(Reach::Table));
        waits.withhold(&Subject::new(TableRef::named("a"), Effect::Truncate), 30);
        waits.advance(&at(40));
        assert_eq!(waits.holds().stop_of("a").unwrap().sequel, Some(Sequel::Changed));
        assert!(!waits.can_skip_ahead());
        notes = self::notes(&waits);
    }
}
