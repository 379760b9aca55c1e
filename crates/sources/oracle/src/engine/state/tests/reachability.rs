use std::time::Duration;

use crate::engine::state::Reachability;
use crate::mining::fake::error;
use crate::{Code, ErrorClass};

#[test]
fn an_outage_uses_up_its_retries_and_a_success_restores_them() {
    let lost = error(3113, ErrorClass::Transient);
    let mut reachability = Reachability::new(Duration::from_secs(3_600));
    assert!(!reachability.is_lost());

    // The pauses count against the limit although nobody waits for them.
    let exhausted = (0..1_000).find_map(|_| reachability.note_failure(&lost).err()).unwrap();
    assert_eq!(exhausted.code, Code::TransientDatabase);
    assert!(reachability.is_lost());

    reachability.note_success();
    assert!(!reachability.is_lost());
    assert!(reachability.note_failure(&lost).unwrap() <= Duration::from_secs(1));
}
