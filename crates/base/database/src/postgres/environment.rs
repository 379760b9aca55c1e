//! Passes a login to one of PostgreSQL's client programs, such as `pg_dump`.

use std::path::Path;

use super::tls::SYSTEM_ROOTS;
use super::{ChannelBindingMode, Login, SslMode};

/// The files in which distributions keep the system's CA certificates.
const CA_BUNDLES: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"];

impl Login {
    /// Returns the environment variables with which libpq makes the same connection. A variable with
    /// an empty value must be removed from the program's environment.
    pub fn libpq_environment(&self) -> Vec<(&'static str, String)> {
        let hosts = self.hosts.all();
        let list = |part: fn(&super::Host) -> String| {
            let parts: Vec<_> = hosts.iter().map(part).collect();
            if parts.iter().all(String::is_empty) { String::new() } else { parts.join(",") }
        };
        let tls = &self.tls;
        let has_system_roots =
            tls.mode == SslMode::VerifyFull && (tls.root.is_empty() || tls.root == SYSTEM_ROOTS);
        vec![
            ("PGSERVICE", String::new()),
            ("PGHOST", list(|host| host.name.clone())),
            ("PGHOSTADDR", list(|host| host.address.clone())),
            ("PGPORT", list(|host| host.port.to_string())),
            ("PGTARGETSESSIONATTRS", self.hosts.wanted.clone()),
            ("PGUSER", self.user.clone()),
            // An IAM login must be signed first. Its own password is a secret access key.
            (
                "PGPASSWORD",
                if self.iam().is_some() { String::new() } else { self.password.clone() },
            ),
            ("PGDATABASE", self.database.clone()),
            ("PGOPTIONS", self.options.clone()),
            ("PGCONNECT_TIMEOUT", self.connect_timeout.as_secs().max(1).to_string()),
            ("PGSSLMODE", SslMode::NAMES[tls.mode as usize].to_owned()),
            ("PGSSLROOTCERT", if has_system_roots { ca_bundle() } else { tls.root.clone() }),
            ("PGSSLCERT", tls.certificate.clone()),
            ("PGSSLKEY", tls.key.clone()),
            ("PGSSLCRL", tls.revoked.clone()),
            ("PGREQUIREAUTH", self.allowed_methods.join(",")),
            (
                "PGCHANNELBINDING",
                ChannelBindingMode::NAMES[tls.channel_binding as usize].to_owned(),
            ),
        ]
    }
}

/// Returns the file of the system's CAs. libpq knows the value `system` only from version 16.
fn ca_bundle() -> String {
    let installed_bundle = || CA_BUNDLES.into_iter().find(|file| Path::new(file).is_file());
    std::env::var("SSL_CERT_FILE")
        .unwrap_or_else(|_| installed_bundle().unwrap_or(SYSTEM_ROOTS).to_owned())
}
