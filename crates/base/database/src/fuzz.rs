//! Fuzz targets (rule T5): one function for each parser, run by `testing/fuzz`. Each accepts
//! arbitrary bytes. A panic, or a large allocation for a small input, is a bug.

use highwater_connector::{mask_connection_string, mask_url_passwords};

use crate::mysql::option_file;
use crate::postgres::options::Options;
use crate::postgres::{password_file, service_file};
use crate::{Address, ConnectionSettings, DatabaseUrl, url_scheme};

/// A fuzz target's name and function.
pub type FuzzEntry = (&'static str, fn(&[u8]));

/// The fuzz targets of this crate.
pub const ENTRIES: &[FuzzEntry] =
    &[("database-url", url), ("startup-options", options), ("client-files", client_files)];

/// The password that the fuzzing corpus uses in its sample inputs.
const SECRET: &str = "s3cret";

fn url(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    url_scheme(&text);
    mask_url_passwords(&text);
    let masked = mask_connection_string(&text);
    let parsed = DatabaseUrl::parse(&text);
    let Ok(settings) = parsed.and_then(|url| ConnectionSettings::for_server(&url)) else { return };
    let _ = Address::of(&settings);
    settings.schemas.iter().for_each(|schemas| drop(schemas.tables(&[])));
    let password = settings.part("password");
    let is_only_in_password = password.matches(SECRET).count() == text.matches(SECRET).count();
    // A reference to a secret is shown.
    if is_only_in_password && !text.contains("${") {
        assert!(!masked.contains(SECRET), "the password is visible in {masked}");
    }
}

fn options(input: &[u8]) {
    let first = Options::parse(&String::from_utf8_lossy(input));
    let second = Options::parse(&first.forwarded);
    assert!(second.dropped.is_empty() && second.search_path.is_none(), "{second:?}");
}

fn client_files(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    password_file::find(&text, ["db", "5432", "shop", "app"]);
    let _ = service_file::find(&text, "shop");
    option_file::parse(&text);
}
