//! Single-use tickets that authenticate a browser's WebSocket to a stream. Browsers cannot set an
//! `Authorization` header on a WebSocket.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use highwater_access::{Session, Token};
use parking_lot::Mutex;

/// Lifetime of a ticket. It is short because a ticket appears in a URL, and so in proxy logs.
pub(crate) const LIFETIME: Duration = Duration::from_secs(30);

/// Maximum number of unused tickets per user. The limit is per user, so that no user can lock out
/// another.
pub(crate) const MAX_PER_USER: usize = 10_000;

struct Ticket {
    session: Session,
    stream: String,
    expires: Instant,
}

/// The tickets that this server has issued and that are still unused.
#[derive(Default)]
pub(crate) struct Tickets(Mutex<HashMap<String, Ticket>>);

impl Tickets {
    /// Returns a new ticket, or `None` if the user has too many.
    pub(crate) fn issue(&self, session: Session, stream: &str, now: Instant) -> Option<String> {
        let mut tickets = self.0.lock();
        tickets.retain(|_, ticket| ticket.expires > now);
        let own = tickets.values().filter(|it| it.session.principal() == session.principal());
        if own.count() >= MAX_PER_USER {
            return None;
        }
        let secret = Token::mint("ticket").ok()?.1.reveal().to_owned();
        let ticket = Ticket { session, stream: stream.to_owned(), expires: now + LIFETIME };
        tickets.insert(secret.clone(), ticket);
        Some(secret)
    }

    /// Consumes a single-use ticket. Returns the session of the ticket's user if the ticket is
    /// valid for `stream`.
    pub(crate) fn redeem(&self, secret: &str, stream: &str, now: Instant) -> Option<Session> {
        let ticket = self.0.lock().remove(secret)?;
        let is_valid = ticket.expires > now && ticket.stream == stream && ticket.session.holds();
        is_valid.then_some(ticket.session)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use highwater_access::Access;

    use super::*;

    #[test]
    fn a_ticket_opens_its_own_stream_once_and_expires() {
        let tickets = Tickets::default();
        let now = Instant::now();
        let session = Session::of_everybody(&Arc::new(Access::open())).unwrap();
        let issue = || tickets.issue(session.clone(), "shop", now).unwrap();
        let ticket = issue();
        assert!(tickets.redeem(&ticket, "shop", now + LIFETIME / 2).is_some());
        assert!(tickets.redeem(&ticket, "shop", now).is_none());
        assert!(tickets.redeem(&issue(), "payroll", now).is_none());
        assert!(tickets.redeem(&issue(), "shop", now + LIFETIME).is_none());
        assert!(tickets.redeem("", "shop", now).is_none());
    }
}
