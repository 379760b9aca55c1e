//! A panic of the driver must not take the server with it.
//!
//! It poisons the lock of its connection, on which the `Drop` of a statement then panics again, and a panic while
//! unwinding aborts the process. `Statement::query` owns its statement, so no caller can keep that from being
//! dropped. Hence a thread that panics with a connection does not unwind at all: it says so, and stands still.

use std::cell::RefCell;
use std::panic::{self, PanicHookInfo};
use std::sync::Once;

type LastWords = Box<dyn FnOnce(&str)>;

thread_local! {
    static LAST_WORDS: RefCell<Option<LastWords>> = const { RefCell::new(None) };
}

/// Does `work`. If that panics, `last_words` is given the message and this never returns.
pub(crate) fn never<T>(last_words: impl FnOnce(&str) + 'static, work: impl FnOnce() -> T) -> T {
    static HOOKED: Once = Once::new();
    HOOKED.call_once(|| {
        let before = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            before(info);
            stand_still(info);
        }));
    });
    LAST_WORDS.set(Some(Box::new(last_words)));
    let done = work();
    LAST_WORDS.take();
    done
}

fn stand_still(info: &PanicHookInfo<'_>) {
    let Ok(Some(last_words)) = LAST_WORDS.try_with(RefCell::take) else { return };
    last_words(info.payload_as_str().unwrap_or_default());
    loop {
        std::thread::park();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    /// As the driver's statement behind a poisoned lock.
    struct PanicsAgain;

    impl Drop for PanicsAgain {
        fn drop(&mut self) {
            panic!("again");
        }
    }

    #[test]
    fn a_panic_that_would_abort_the_process_is_told() {
        highwater_testkit::in_own_process("a_panic_that_would", || {
            let (said, heard) = mpsc::channel();
            let work = || {
                let _statement = PanicsAgain;
                panic!("first");
            };
            std::thread::spawn(move || {
                super::never(move |words| said.send(words.to_owned()).unwrap(), work);
            });
            assert_eq!(heard.recv().unwrap(), "first");
        });
    }
}
