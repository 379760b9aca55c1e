//! Prevents a driver panic from aborting the server.
//!
//! A panic poisons the connection's lock. The `Drop` of a statement then panics again, and a panic
//! during unwinding aborts the process. `Statement::query` owns its statement, so no caller can
//! prevent that drop. A connection's thread therefore never unwinds: it reports the panic and parks
//! forever.

use std::cell::RefCell;
use std::panic::{self, PanicHookInfo};
use std::sync::Once;

type PanicReporter = Box<dyn FnOnce(&str)>;

thread_local! {
    static PANIC_REPORTER: RefCell<Option<PanicReporter>> = const { RefCell::new(None) };
}

/// Runs `work`. If it panics, `report_panic` receives the message and this function never returns.
pub(crate) fn never<T>(report_panic: impl FnOnce(&str) + 'static, work: impl FnOnce() -> T) -> T {
    static HOOKED: Once = Once::new();
    HOOKED.call_once(|| {
        let previous_hook = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            previous_hook(info);
            report_and_park(info);
        }));
    });
    PANIC_REPORTER.set(Some(Box::new(report_panic)));
    let result = work();
    PANIC_REPORTER.take();
    result
}

fn report_and_park(info: &PanicHookInfo<'_>) {
    let Ok(Some(report_panic)) = PANIC_REPORTER.try_with(RefCell::take) else { return };
    report_panic(info.payload_as_str().unwrap_or_default());
    loop {
        std::thread::park();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    /// Panics on drop, like the driver's statement with a poisoned lock.
    struct PanicsAgain;

    impl Drop for PanicsAgain {
        fn drop(&mut self) {
            panic!("again");
        }
    }

    #[test]
    fn a_panic_that_would_abort_the_process_is_reported() {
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
