//! Background threads and the signal that stops them.

use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use crate::LogError;

/// Upper bound on one sleep, so that computing its deadline cannot overflow.
const LONGEST_PAUSE: Duration = Duration::from_secs(24 * 60 * 60);

/// A stop signal that also wakes sleeping threads.
#[derive(Clone, Default, Debug)]
pub(crate) struct Stop(Arc<(Mutex<bool>, Condvar)>);

impl Stop {
    /// Sets the signal and wakes all waiting threads.
    pub(crate) fn stop(&self) {
        let (stopped, wake) = &*self.0;
        *stopped.lock() = true;
        wake.notify_all();
    }

    /// Sleeps for `time`, at most one day. Returns false as soon as the stop signal is set.
    pub(crate) fn pause(&self, time: Duration) -> bool {
        self.pause_until(Instant::now() + time.min(LONGEST_PAUSE))
    }

    /// Sleeps until the deadline `until`. Returns false as soon as the stop signal is set.
    pub(crate) fn pause_until(&self, until: Instant) -> bool {
        let (stopped, wake) = &*self.0;
        let mut stopped = stopped.lock();
        while !*stopped && until > Instant::now() {
            wake.wait_until(&mut stopped, until);
        }
        !*stopped
    }
}

/// The background threads of a log.
#[derive(Debug, Default)]
pub(crate) struct Background {
    stop: Stop,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

impl Background {
    /// Spawns a named thread. `work` must return once the stop signal is set.
    pub(crate) fn start(
        &self,
        name: &str,
        work: impl FnOnce(&Stop) + Send + 'static,
    ) -> Result<(), LogError> {
        let stop = self.stop.clone();
        let thread = thread::Builder::new()
            .name(name.to_owned())
            .spawn(move || work(&stop))
            .map_err(LogError::io("start a thread", name.as_ref()))?;
        self.threads.lock().push(thread);
        Ok(())
    }

    /// Signals all threads to stop and joins them, except for the calling thread.
    pub(crate) fn end(&self) {
        self.stop.stop();
        let me = thread::current().id();
        for thread in std::mem::take(&mut *self.threads.lock()) {
            let name = thread.thread().name().unwrap_or_default().to_owned();
            if thread.thread().id() != me && thread.join().is_err() {
                tracing::error!(name, "a background thread of the log panicked");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stop_wakes_a_sleeping_thread() {
        let background = Background::default();
        let (told, hears) = std::sync::mpsc::channel();
        background
            .start("waits", move |stop| {
                told.send(stop.pause(Duration::ZERO)).unwrap();
                told.send(stop.pause(Duration::from_secs(30))).unwrap();
                told.send(stop.pause(Duration::MAX)).unwrap();
            })
            .unwrap();
        assert_eq!(hears.recv(), Ok(true), "nobody ended it yet");
        let began = Instant::now();
        background.end();
        assert_eq!((hears.recv(), hears.recv()), (Ok(false), Ok(false)));
        assert!(began.elapsed() < Duration::from_secs(20));
    }
}
