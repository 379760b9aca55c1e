//! ApiVersions: lists the supported APIs and their versions.

use highwater_protocol::{
    ApiKey, ApiVersion, ApiVersionsRequest, ApiVersionsResponse, ErrorCode, FinalizedFeatureKey,
    SupportedFeatureKey,
};

/// The first ApiVersions version in which a client sends its software name and version (KIP-511).
const NAMED_SINCE: i16 = 3;

/// Name of the feature that advertises the transaction protocol version. Clients use protocol
/// version 2 only if the feature's level is 2 (KIP-890).
const TRANSACTION_FEATURE: &str = "transaction.version";
const TRANSACTION_LEVEL: i16 = 2;

pub(crate) fn answer(version: i16, request: &ApiVersionsRequest) -> ApiVersionsResponse {
    let has_valid_software = is_valid_software_name(&request.client_software_name)
        && is_valid_software_name(&request.client_software_version);
    if version >= NAMED_SINCE && !has_valid_software {
        return ApiVersionsResponse {
            error_code: ErrorCode::INVALID_REQUEST,
            ..Default::default()
        };
    }

    ApiVersionsResponse {
        api_keys: supported_apis(),
        supported_features: vec![SupportedFeatureKey {
            name: TRANSACTION_FEATURE.to_owned(),
            min_version: TRANSACTION_LEVEL,
            max_version: TRANSACTION_LEVEL,
        }],
        finalized_features_epoch: 1,
        finalized_features: vec![FinalizedFeatureKey {
            name: TRANSACTION_FEATURE.to_owned(),
            min_version_level: TRANSACTION_LEVEL,
            max_version_level: TRANSACTION_LEVEL,
        }],
        ..Default::default()
    }
}

/// Returns the error response to an ApiVersions request whose own version is not supported. Clients
/// decode this response in the version 0 format.
pub(crate) fn unsupported() -> ApiVersionsResponse {
    ApiVersionsResponse {
        error_code: ErrorCode::UNSUPPORTED_VERSION,
        api_keys: supported_apis(),
        ..Default::default()
    }
}

fn supported_apis() -> Vec<ApiVersion> {
    let entry = |api: &ApiKey| ApiVersion {
        api_key: *api as i16,
        min_version: *api.advertised().start(),
        max_version: *api.advertised().end(),
    };
    ApiKey::ALL.iter().map(entry).collect()
}

/// Returns true if `text` consists of letters, digits, hyphens and dots, and starts and ends with a
/// letter or digit (KIP-511).
fn is_valid_software_name(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'.';
    let (Some(first), Some(last)) = (text.bytes().next(), text.bytes().last()) else {
        return false;
    };
    first.is_ascii_alphanumeric() && last.is_ascii_alphanumeric() && text.bytes().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    const BEGIN: &str = "<!-- offered:begin -->\n";
    const END: &str = "<!-- offered:end -->";

    /// Checks the table of supported APIs in `kafka-protocol.md`. With
    /// `HIGHWATER_WRITE_DOCS=1`, the test regenerates the table instead.
    #[test]
    fn documentation_lists_the_supported_apis() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../internals/kafka-protocol.md");
        let page = std::fs::read_to_string(path).unwrap();
        let (before, rest) = page.split_once(BEGIN).unwrap();
        let (found, after) = rest.split_once(END).unwrap();
        let mut table = "| key | API | versions |\n|---|---|---|\n".to_owned();
        for &api in ApiKey::ALL {
            let first = api.advertised().start().to_owned();
            let last = api.advertised().end().to_owned();
            table.push_str(&format!("| {} | {api:?} | {first} to {last} |\n", api as i16));
        }
        if std::env::var_os("HIGHWATER_WRITE_DOCS").is_some() {
            std::fs::write(path, format!("{before}{BEGIN}{table}{END}{after}")).unwrap();
        } else {
            assert_eq!(found, table, "HIGHWATER_WRITE_DOCS=1 regenerates it");
        }
    }

    #[test]
    fn client_software_names_are_validated() {
        for good in ["a", "librdkafka", "apache-kafka-java", "2.16.1", "v1.0-rc.1"] {
            assert!(is_valid_software_name(good), "{good}");
        }
        for bad in ["", "-a", "a-", ".1", "a b", "ä", "a\n"] {
            assert!(!is_valid_software_name(bad), "{bad}");
        }
    }
}
