//! Reports the sink's PostgreSQL connections that have fallen back to clear text.

use highwater_database::Address;
use highwater_database::internal::{can_restore_tls, tls_fallback_warning};

use crate::error::{Result, code, retry};
use crate::settings::Settings;

fn warning(address: &Address, role: &str) -> Option<String> {
    let Address::Postgres(login) = address else { return None };
    let finding = tls_fallback_warning(login, role)?;
    Some(format!("{}: {}. Do: {}", finding.code, finding.what, finding.remedy))
}

/// Returns the warnings about the target, and about the source whose catalog the sink reads.
pub(super) fn tls_warnings(settings: &Settings) -> Vec<String> {
    let of_source = settings.schema_copy.source.as_ref().and_then(|it| warning(it, "source"));
    warning(&settings.address, "target").into_iter().chain(of_source).collect()
}

/// Fails with an error that is retried, if new connections would be encrypted.
pub(super) async fn reconnect_if_tls_works(settings: &Settings) -> Result<()> {
    let addresses = [Some(settings.current_address().await), settings.current_source().await];
    for address in addresses.into_iter().flatten() {
        if let Address::Postgres(login) = address
            && can_restore_tls(&login).await
        {
            let what = "TLS works again, so the task replaces its unencrypted connections";
            return Err(retry(code::CONNECTION, what));
        }
    }
    Ok(())
}
