//! Parses a connection's query parameters.

use std::time::Duration;

use highwater_cdc::rules::fields::choose;
use jiff::Timestamp;

use super::shard::{MAX_SHARDS, Shard};
use super::token::MAX_TOKEN_BYTES;
use crate::api_error::ApiError;
use crate::resource::qos::{OnGone, QualityOfService};
use crate::resource::{CONSUMER_NAME, is_consumer_name};

/// The starting point of a connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Begin {
    /// The connection starts at the oldest retained record.
    Earliest,
    /// Each table starts at its newest complete snapshot.
    Snapshot,
    /// The connection starts after the newest record, so it receives only new records.
    Now,
    /// The connection starts at the first record that was committed at this time or later.
    Time(Timestamp),
    /// The connection starts after the record that this resume token identifies.
    Position(String),
}

impl Begin {
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Earliest => "earliest",
            Self::Snapshot => "snapshot",
            Self::Now => "now",
            Self::Time(_) => "time",
            Self::Position(_) => "pos",
        }
    }
}

/// The delivery mode for transactions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TransactionDelivery {
    AsTheyCome,
    /// Send a transaction once all its records are in the log, followed by a COMMIT record.
    Whole,
}

/// The options that a client requests for a connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ConnectionRequest {
    pub(crate) begin: Begin,
    pub(crate) quality_of_service: QualityOfService,
    pub(crate) on_gone: OnGone,
    pub(crate) transactions: TransactionDelivery,
    /// The heartbeat interval, or None for no heartbeats.
    pub(crate) heartbeat: Option<Duration>,
    /// An optional name for the client. A new connection of the same user to the same stream with
    /// this name closes the older connection.
    pub(crate) consumer: Option<String>,
    pub(crate) shard: Option<Shard>,
}

impl ConnectionRequest {
    /// Parses the URL-decoded query parameters of a connection request. `default` is the quality of
    /// service to use if the request names none.
    ///
    /// # Errors
    /// Fails on an unknown, repeated or malformed parameter.
    pub(crate) fn parse(
        pairs: &[(String, String)],
        default: QualityOfService,
    ) -> Result<Self, ApiError> {
        if let Some((name, _)) = pairs.iter().find(|(name, _)| !PARAMETERS.contains(&name.as_str()))
        {
            return Err(ApiError::bad_request(
                "parameter_unknown",
                format!("unknown query parameter {name}"),
                format!("use only {}", PARAMETERS.join(", ")),
            ));
        }

        let quality_of_service =
            quality_of_service(single_value(pairs, "qualityOfService")?, default)?;
        Ok(Self {
            begin: begin(single_value(pairs, "begin")?)?,
            quality_of_service,
            on_gone: on_gone(single_value(pairs, "onGone")?, quality_of_service)?,
            transactions: transactions(single_value(pairs, "transactions")?)?,
            heartbeat: single_value(pairs, "heartbeat")?.map(heartbeat).transpose()?,
            consumer: single_value(pairs, "consumer")?.map(consumer).transpose()?,
            shard: single_value(pairs, "shard")?.map(shard).transpose()?,
        })
    }
}

const PARAMETERS: [&str; 7] =
    ["begin", "onGone", "qualityOfService", "transactions", "heartbeat", "consumer", "shard"];

/// Returns the value of a parameter, and rejects a repeated one.
fn single_value<'a>(
    pairs: &'a [(String, String)],
    name: &str,
) -> Result<Option<&'a str>, ApiError> {
    let mut values = pairs.iter().filter(|(given, _)| given == name).map(|(_, value)| value);
    let first = values.next().map(String::as_str);
    match values.next() {
        None => Ok(first),
        Some(_) => Err(ApiError::bad_request(
            "parameter_repeated",
            format!("query parameter {name} is specified more than once"),
            format!("specify {name} only once"),
        )),
    }
}

fn begin(value: Option<&str>) -> Result<Begin, ApiError> {
    match value {
        None | Some("earliest") => Ok(Begin::Earliest),
        Some("now") => Ok(Begin::Now),
        Some("snapshot") => Ok(Begin::Snapshot),
        Some(value) if looks_like_time(value) => time(value).map(Begin::Time),
        Some(value) if looks_like_token(value) => Ok(Begin::Position(value.to_owned())),
        Some(_) => Err(ApiError::bad_request(
            "begin_malformed",
            "begin must be snapshot, earliest, now, a timestamp, or a pos issued by the stream",
            "pass the pos unchanged, percent-encoded at most once, or use begin=earliest",
        )),
    }
}

/// Parses a timestamp. A `+` in the UTC offset that was not percent-encoded arrives as a space, and
/// is accepted.
fn time(value: &str) -> Result<Timestamp, ApiError> {
    let with_plus =
        || value.rsplit_once(' ').and_then(|(time, zone)| format!("{time}+{zone}").parse().ok());
    value.parse().ok().or_else(with_plus).ok_or_else(|| {
        ApiError::bad_request(
            "begin_malformed",
            "begin looks like a timestamp, but is not in ISO 8601 format with a time zone",
            "use a timestamp such as 2026-07-13T04:00:01Z or 2026-07-13T06:00:01.5%2B02:00",
        )
    })
}

fn transactions(value: Option<&str>) -> Result<TransactionDelivery, ApiError> {
    match value {
        None => Ok(TransactionDelivery::AsTheyCome),
        Some("whole") => Ok(TransactionDelivery::Whole),
        Some(other) => Err(invalid_value("transactions", other, "whole")),
    }
}

fn heartbeat(value: &str) -> Result<Duration, ApiError> {
    let seconds = value.parse().ok().filter(|seconds| (1..=3_600).contains(seconds));
    seconds
        .map(Duration::from_secs)
        .ok_or_else(|| invalid_value("heartbeat", value, "1 to 3600 seconds"))
}

fn shard(value: &str) -> Result<Shard, ApiError> {
    let valid = || format!("0/n to n-1/n, such as 0/4, where n is at most {MAX_SHARDS}");
    Shard::parse(value).ok_or_else(|| invalid_value("shard", value, &valid()))
}

fn consumer(name: &str) -> Result<String, ApiError> {
    is_consumer_name(name)
        .then(|| name.to_owned())
        .ok_or_else(|| invalid_value("consumer", name, CONSUMER_NAME))
}

/// Returns true if the value starts like a date: `YYYY-MM-`.
fn looks_like_time(value: &str) -> bool {
    let shape: String =
        value.chars().take(8).map(|c| if c.is_ascii_digit() { '0' } else { c }).collect();
    shape == "0000-00-"
}

/// Returns true if a `begin` value looks like a resume token: it has only characters that tokens
/// use, and is longer than keywords such as `earliest`.
fn looks_like_token(value: &str) -> bool {
    (16..=MAX_TOKEN_BYTES).contains(&value.len())
        && value.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_')
}

fn quality_of_service(
    value: Option<&str>,
    default: QualityOfService,
) -> Result<QualityOfService, ApiError> {
    let Some(value) = value else { return Ok(default) };
    let wanted = choose(QualityOfService::CHOICES, value)
        .map_err(|names| invalid_value("qualityOfService", value, &names))?;
    if wanted < default {
        return Err(ApiError::bad_request(
            "quality_of_service_weaker",
            format!(
                "qualityOfService={value} is weaker than the stream's setting, which is {}",
                default.name()
            ),
            "omit qualityOfService, or change the stream with PATCH",
        ));
    }
    Ok(wanted)
}

fn on_gone(value: Option<&str>, qos: QualityOfService) -> Result<OnGone, ApiError> {
    let Some(value) = value else { return Ok(qos.on_gone()) };
    choose(OnGone::CHOICES, value).map_err(|names| invalid_value("onGone", value, &names))
}

fn invalid_value(name: &str, value: &str, names: &str) -> ApiError {
    ApiError::bad_request(
        "parameter_malformed",
        format!("{name} has the invalid value {value:?}"),
        format!("use one of {names}"),
    )
}
