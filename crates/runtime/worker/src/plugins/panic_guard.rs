//! Catches panics in connector code, so that a panic fails only that connector.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use futures_util::FutureExt as _;
use highwater_connector::{ConnectorError, ErrorKind, by_itself};

/// Runs `call`, and returns a description of its panic as the error. After a panic, anything that
/// the call borrowed may be inconsistent and must not be used.
pub(crate) fn caught<T>(call: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(call)).map_err(|panic| describe_panic(panic.as_ref()))
}

/// Awaits a call into a connector, and turns a panic into a `TASK_PANICKED` error.
pub(crate) fn isolated<'a, T: 'a>(
    call: impl Future<Output = Result<T, ConnectorError>> + Send + 'a,
) -> impl Future<Output = Result<T, ConnectorError>> + Send + 'a {
    // Boxed, because a connector's future would exceed the compiler's type depth limit in the
    // caller.
    let guarded = AssertUnwindSafe(call.boxed()).catch_unwind();
    guarded.map(|guarded| {
        guarded.unwrap_or_else(|panic| Err(panicked(&describe_panic(panic.as_ref()))))
    })
}

/// Returns the retriable `TASK_PANICKED` error. `how` describes the panic.
pub(crate) fn panicked(how: &str) -> ConnectorError {
    ConnectorError {
        remedy: by_itself().then("; report this with the server's log"),
        ..ConnectorError::again(
            "TASK_PANICKED",
            ErrorKind::Source,
            format!("the connector's code {how}"),
        )
    }
}

/// Returns the retriable error for a source that did not respond within `timeout`.
pub(crate) fn no_response_error(about: &str, timeout: Duration) -> ConnectorError {
    let what = format!("the source did not respond to {about} within {timeout:?}");
    ConnectorError {
        remedy: "check that the source is running and reachable from this server, then retry"
            .into(),
        ..ConnectorError::again("SOURCE_SILENT", ErrorKind::Source, what)
    }
}

fn describe_panic(panic: &(dyn Any + Send)) -> String {
    let message = panic.downcast_ref::<&str>().copied();
    let message = message.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
    format!("panicked: {}", message.unwrap_or("no message"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn panic_becomes_an_error_with_its_message() {
        assert_eq!(caught(|| 7), Ok(7));
        let said = caught(|| -> u8 { panic!("no {}", "luck") }).unwrap_err();
        assert_eq!(said, "panicked: no luck");
        let call = async { Err::<(), _>(panicked("is odd")) };
        assert_eq!(isolated(call).await.unwrap_err().what, "the connector's code is odd");
        let call = async { panic!("no luck") };
        let error = isolated::<()>(call).await.unwrap_err();
        assert_eq!(
            (error.code, error.retry),
            ("TASK_PANICKED", highwater_connector::Retry::Backoff)
        );
        assert!(error.what.ends_with("panicked: no luck"), "{}", error.what);
    }
}
