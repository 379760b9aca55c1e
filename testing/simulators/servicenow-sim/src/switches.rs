//! The settings of a simulated instance.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;

/// The simulator's settings, all off by default. A column is named `table.column`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Switches {
    /// By table, an encoded query of the rows that access rules hide, after the limit is applied.
    pub hidden_rows: BTreeMap<String, String>,
    /// By table, an encoded query of the rows that a before-query rule removes, also from counts.
    pub filtered_rows: BTreeMap<String, String>,
    /// Columns that are left out of rows.
    pub hidden_columns: BTreeSet<String>,
    /// By column, an encoded query of the rows in which it is left out: a field ACL with a condition.
    pub hidden_cells: BTreeMap<String, String>,
    /// By column, the maximum length in UTF-16 units. Longer text is truncated, even inside a
    /// surrogate pair.
    pub max_lengths: BTreeMap<String, usize>,
    /// Columns whose new values are silently dropped.
    pub read_only_columns: BTreeSet<String>,
    /// Columns without the `query_range` permission. Range conditions and sorting get 403.
    pub unranged_columns: BTreeSet<String>,
    /// Columns without the `query_match` permission. Conditions such as `=` get 403.
    pub unmatched_columns: BTreeSet<String>,
    /// Whether a term without its permission is silently dropped instead, as older releases do.
    pub drops_denied_terms: bool,
    /// Whether a correct Basic password gets 401, because the user lacks `snc_basic_auth_api_access`.
    pub restricts_basic_auth: bool,
    /// The factor that converts amounts into the currency of the user's locale.
    pub currency_rate: Option<f64>,
    /// The time of the access check for each listed value, in microseconds. A real one takes about 50.
    pub value_us: u64,
    /// Tables that answer 403.
    pub forbidden_tables: BTreeSet<String>,
    /// By table, an encoded query of the writes that a business rule aborts with 403.
    pub aborted_writes: BTreeMap<String, String>,
    /// `glide.invalid_query.returns_no_rows`.
    pub invalid_query_returns_no_rows: bool,
    /// `glide.rest.table_api.admin_only_sys_fields`: a `sys_id` in a POST is ignored.
    pub admin_only_sys_fields: bool,
    /// Offset of the user's time zone east of UTC, in minutes.
    pub zone_minutes: i64,
    /// Whether times in queries are interpreted in the user's time zone.
    pub literals_in_zone: bool,
    /// Maximum clock error of the node that sends a response, in milliseconds.
    pub skew_ms: i64,
    /// Maximum number of rows in a page, regardless of the requested limit.
    pub page_cap: Option<usize>,
    /// Page size above which a request exceeds the transaction quota.
    pub quota_rows: Option<usize>,
    /// Number of sorted rows above which a request exceeds the transaction quota regardless of its
    /// limit, as happens without an index (KB0866547).
    pub quota_sorted_rows: Option<usize>,
    /// Number of failed logins that lock the user; 5 on a new instance ("Specify lockout for failed
    /// login attempts").
    pub lockout: Option<usize>,
    /// The public key of the JWT verifier map in Base64: a P-256 point, or RSA in PKCS #1.
    pub jwt_public_key: String,
    /// Maximum number of requests served per batch. The rest are returned as unserviced.
    pub batch_quota: Option<usize>,
    /// Whether a gateway removes the `X-Total-Count` header.
    pub strips_count: bool,
    /// Maximum requests per hour. Further requests get 429 with `Retry-After`.
    pub hourly_limit: Option<u64>,
    /// Maximum concurrent requests. Further requests get 429 without `Retry-After`.
    pub semaphore: Option<usize>,
    /// Round-trip time, in milliseconds.
    pub latency_ms: u64,
    /// Fraction of requests that get a random fault, from 0 to 1.
    pub fault_rate: f64,
    /// Maximum delay of a random fault, in milliseconds.
    pub fault_delay_ms: u64,
}
