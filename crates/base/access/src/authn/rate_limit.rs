//! Limits failed logins per address.
//!
//! Above the limit, the connection is closed without checking the password, and clients retry
//! later. Guessing is therefore slow, while a legitimate client at the same address can still log
//! in between the guesses.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Number of failed logins that an address may make in quick succession before it is rate limited.
const BURST: u32 = 20;
/// Interval between the login attempts that a rate-limited address is allowed.
const PAUSE: Duration = Duration::from_secs(1);
/// Maximum number of client addresses whose failed logins are tracked. At the limit, the address
/// whose failures expire soonest is dropped.
const MAX_ADDRESSES: usize = 10_000;

/// Rate limiter for failed logins, by client address.
#[derive(Debug, Default)]
pub struct LoginRateLimit {
    /// Time at which each address's recorded failures expire. Each failure adds one [`PAUSE`], so
    /// an address is limited while this time is [`BURST`] pauses ahead.
    until: Mutex<HashMap<IpAddr, Instant>>,
}

impl LoginRateLimit {
    /// Returns true if this address may attempt a login now.
    pub fn may_try(&self, address: IpAddr, now: Instant) -> bool {
        let until = self.until.lock().get(&network(address)).copied();
        until.is_none_or(|until| until.saturating_duration_since(now) < PAUSE * BURST)
    }

    /// Records a failed login.
    pub fn failed(&self, address: IpAddr, now: Instant) {
        let mut all = self.until.lock();
        let address = network(address);
        let from = all.get(&address).map_or(now, |until| (*until).max(now));
        if all.len() >= MAX_ADDRESSES && !all.contains_key(&address) {
            make_room(&mut all, now);
        }
        all.insert(address, from + PAUSE);
    }
}

fn make_room(all: &mut HashMap<IpAddr, Instant>, now: Instant) {
    all.retain(|_, until| *until > now);
    if all.len() >= MAX_ADDRESSES {
        let soonest = all.iter().min_by_key(|(_, until)| **until).map(|(address, _)| *address);
        soonest.map(|address| all.remove(&address));
    }
}

/// Returns the rate-limit key. IPv6 addresses are reduced to their /64 prefix, because one host has
/// 2^64 of them (RFC 4291, 2.5.4).
fn network(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => address,
        IpAddr::V6(v6) => match v6.to_ipv4_mapped() {
            Some(v4) => IpAddr::V4(v4),
            None => IpAddr::V6((v6.to_bits() & !u128::from(u64::MAX)).into()),
        },
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn address(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    #[test]
    fn failures_are_allowed_in_a_burst_then_one_per_interval() {
        let attempts = LoginRateLimit::default();
        let now = Instant::now();
        let guesser = address("192.0.2.1");
        let other = address("192.0.2.2");
        for _ in 0..BURST {
            assert!(attempts.may_try(guesser, now));
            attempts.failed(guesser, now);
        }
        assert!(!attempts.may_try(guesser, now) && attempts.may_try(other, now));
        let later = now + PAUSE;
        assert!(attempts.may_try(guesser, later + Duration::from_millis(1)));
        attempts.failed(guesser, later);
        assert!(!attempts.may_try(guesser, later));
        assert!(attempts.may_try(guesser, later + PAUSE * BURST));
    }

    #[test]
    fn ipv6_addresses_of_one_64_bit_prefix_share_a_limit() {
        assert_eq!(network(address("2001:db8::1")), network(address("2001:db8::ffff:1:2:3")));
        assert_ne!(network(address("2001:db8::1")), network(address("2001:db8:0:1::1")));
        assert_eq!(network(address("::ffff:192.0.2.1")), address("192.0.2.1"));
    }

    #[test]
    fn number_of_tracked_addresses_is_bounded() {
        let attempts = LoginRateLimit::default();
        let now = Instant::now();
        for number in 0..u32::try_from(MAX_ADDRESSES).unwrap() + 100 {
            attempts.failed(IpAddr::V4(number.into()), now);
        }
        assert_eq!(attempts.until.lock().len(), MAX_ADDRESSES);
        attempts.failed(address("192.0.2.1"), now + PAUSE * 2);
        assert_eq!(attempts.until.lock().len(), 1);
    }
}
