//! Reports the sink's PostgreSQL connections that have fallen back to clear text.

use highwater_connector::advice;
use highwater_connector::remedy::Advice;
use highwater_database::{Address, tls_fallback_warning};

use crate::shared::settings::Settings;

fn warning(address: &Address, role: &str) -> Option<Advice> {
    let Address::Postgres(login) = address else { return None };
    let finding = tls_fallback_warning(login, role)?;
    Some(advice!("{}: {}. Do: {}", finding.code, finding.what, finding.remedy))
}

/// Returns the warnings about the target, and about the source whose catalog the sink reads.
pub(super) fn tls_warnings(settings: &Settings) -> Vec<Advice> {
    let of_source = settings.schema_copy.source.as_ref().and_then(|it| warning(it, "source"));
    warning(&settings.address, "target").into_iter().chain(of_source).collect()
}
