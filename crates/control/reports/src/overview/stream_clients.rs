//! Counts a stream's clients on all servers of a group.

use std::cmp::Reverse;

use highwater_api::streams::StreamStatus;
use highwater_streams::Streams;
use highwater_worker::{Worker, share_streams, streams_of_peers};

/// The length of `slowest_clients`.
const SLOWEST_CLIENTS: usize = 5;

/// Tells the other servers about this server's clients.
pub(super) fn share(worker: &Worker, streams: &Streams) {
    let mut statuses = streams.known_statuses();
    statuses.retain(|stream| stream.connections > Some(0));
    share_streams(worker, statuses);
}

/// Adds the clients of the other servers to this server's statuses.
pub(super) fn of_all_servers(worker: &Worker, mut streams: Vec<StreamStatus>) -> Vec<StreamStatus> {
    for remote in streams_of_peers(worker) {
        if let Some(local) = streams
            .iter_mut()
            .find(|local| local.name == remote.name && local.topic == remote.topic)
        {
            add_clients(local, remote);
        }
    }
    streams
}

fn add_clients(local: &mut StreamStatus, remote: StreamStatus) {
    let number = |text: Option<&str>| text.and_then(|it| it.parse::<u64>().ok()).unwrap_or(0);
    let sent = number(local.records_sent.as_deref())
        .saturating_add(number(remote.records_sent.as_deref()));
    let connections =
        local.connections.unwrap_or(0).saturating_add(remote.connections.unwrap_or(0));

    local.activity = if local.connections > Some(0) {
        format!("{connections} connected to several servers")
    } else {
        remote.activity
    };
    local.connections = Some(connections);
    local.records_sent = Some(sent.to_string());

    let slowest = local.slowest_clients.get_or_insert_default();
    slowest.extend(remote.slowest_clients.into_iter().flatten());
    slowest.sort_by_key(|client| Reverse(number(client.lag.as_deref())));
    slowest.truncate(SLOWEST_CLIENTS);
}

#[cfg(test)]
mod tests {
    use highwater_api::streams::ClientLag;

    use super::*;

    fn with_client(lag: &str) -> StreamStatus {
        let client = ClientLag { lag: Some(lag.to_owned()), ..Default::default() };
        StreamStatus {
            connections: Some(1),
            slowest_clients: Some(vec![client]),
            ..Default::default()
        }
    }

    #[test]
    fn the_slowest_client_of_any_server_decides_the_lag() {
        let mut stream = with_client("9");
        add_clients(&mut stream, with_client("10"));

        assert_eq!((stream.connections, stream.largest_lag()), (Some(2), Some("10")));
    }
}
