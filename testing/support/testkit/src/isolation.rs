//! Runs a test in a process of its own.

use std::panic::{UnwindSafe, catch_unwind};
use std::process::{Command, exit};

const CHILD: &str = "HW_ISOLATED";
/// Not 0, which the harness also returns when no test has the name.
const PASSED: i32 = 7;

/// Runs `test` in a child process that exits without the test harness's clean-up. `name` selects the calling test.
///
/// The Oracle driver parks a panicking thread inside the panic hook, and the harness waits for the hook at its end.
pub fn in_own_process(name: &str, test: impl FnOnce() + UnwindSafe) {
    if std::env::var_os(CHILD).is_some() {
        exit(if catch_unwind(test).is_ok() { PASSED } else { 1 });
    }
    let mut child = Command::new(std::env::current_exe().expect("the test program's path"));
    let output = child.args([name, "--nocapture"]).env(CHILD, "1").output().expect("the test runs");
    assert_eq!(output.status.code(), Some(PASSED), "{}", String::from_utf8_lossy(&output.stderr));
}
