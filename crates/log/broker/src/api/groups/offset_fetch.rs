//! OffsetFetch: reads the offsets of one group up to version 7, and of several from version 8.

use highwater_protocol::{OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchResponse};

use crate::auth::groups::not_fetched;
use crate::node::Node;

/// The first OffsetFetch version that can query several groups in one request.
const BATCHED_SINCE: i16 = 8;
/// The first OffsetFetch version whose response has an error code for the whole group.
const GROUP_ERROR_SINCE: i16 = 2;

pub(crate) fn answer(
    node: &Node,
    version: i16,
    request: OffsetFetchRequest,
) -> OffsetFetchResponse {
    let groups = node.coordinator.groups();
    let require_stable = request.require_stable;
    if version >= BATCHED_SINCE {
        let groups = request.groups.into_iter().map(|group| groups.fetch(group, require_stable));
        return OffsetFetchResponse { groups: groups.collect(), ..Default::default() };
    }

    let group_id = request.group_id;
    let topics = request.topics;
    let asked = OffsetFetchRequestGroup { group_id, topics, ..Default::default() };
    let found = groups.fetch(asked.clone(), require_stable);
    let error_code = found.error_code;
    let topics = if error_code.is_ok() || version >= GROUP_ERROR_SINCE {
        found.topics
    } else {
        // These versions can report the group's error only by repeating it for each partition.
        let topics = asked.topics.into_iter().flatten();
        topics.map(|topic| not_fetched(topic, error_code)).collect()
    };
    OffsetFetchResponse { topics, error_code, ..Default::default() }
}
