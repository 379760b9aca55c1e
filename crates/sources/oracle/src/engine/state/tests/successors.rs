use crate::Scn;
use crate::engine::state::Successors;
use crate::mining::fake::table;

#[test]
fn the_redo_is_searched_once_for_each_lookup() {
    let mut successors = Successors::default();
    successors.compare(Scn(200), [&table("T")]);
    assert!(successors.begin_search(&table("T")));

    successors.compare(Scn(200), [&table("T")]);
    assert!(!successors.begin_search(&table("T")));

    successors.compare(Scn(300), [&table("T")]);
    assert!(successors.begin_search(&table("T")));
}

#[test]
fn a_name_is_forgotten_once_mining_has_passed_its_lookup() {
    let mut successors = Successors::default();
    successors.compare(Scn(200), [&table("T")]);

    successors.forget_before(Scn(200));
    assert_eq!(successors.lookup_of(&table("T")), Some(Scn(200)));
    successors.forget_before(Scn(201));
    assert_eq!(successors.lookup_of(&table("T")), None);
}
