//! Network building blocks that the other crates share. This crate uses none of them.
//!
//! | Need | Use |
//! |---|---|
//! | Delays between retries | [`Backoff`] |
//! | One HTTP request on its own connection | [`http::Client`] |
//! | Pooled HTTP connections, a proxy or gzip | [`http::client_builder`] |
//! | TLS for a client, from settings | [`tls::ClientTls`] |
//! | TLS for a client, from parsed certificates | [`tls::client_config`] |
//! | TLS for a listener, with certificate reload | [`tls::ServerTls`] |
//! | AWS credentials, and IAM logins | [`aws::Credentials`], [`aws::Signer`] |
//! | A limit on a listener's connections | [`ConnectionLimiter`] |
//!
//! ```
//! use std::time::Duration;
//!
//! use highwater_net::{Backoff, Jitter};
//!
//! let mut backoff = Backoff::new(Duration::from_millis(100), Duration::from_millis(300));
//! let delays = [(); 4].map(|()| backoff.next_delay().as_millis());
//! assert_eq!(delays, [100, 200, 300, 300]);
//!
//! backoff.reset();
//! let delay = backoff.with_jitter(Jitter::Half).next_delay();
//! assert!((50..=100).contains(&delay.as_millis()));
//! ```

pub mod aws;
mod backoff;
pub mod http;
mod limiter;
mod throttle;
pub mod tls;

pub use backoff::{Backoff, Jitter};
pub use limiter::{ConnectionLimiter, ConnectionSlot, Eviction};
pub use throttle::Throttle;
