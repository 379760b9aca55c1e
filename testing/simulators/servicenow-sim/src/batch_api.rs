//! The Batch API. Requests are served in order, regardless of each one's outcome.

use base64::prelude::*;
use http::Request;
use serde_json::{Value, json};

use crate::instance::Instance;
use crate::wire::{ParsedRequest, Reply};

impl Instance {
    pub(crate) fn batch(&mut self, asked: &ParsedRequest) -> Result<Reply, Reply> {
        let invalid = || Reply::failure(400, "Invalid batch request", "");
        let body: Value = serde_json::from_slice(asked.request.body()).map_err(|_| invalid())?;
        let (mut serviced, mut unserviced) = (Vec::new(), Vec::new());
        for item in body["rest_requests"].as_array().ok_or_else(invalid)? {
            if self.switches.batch_quota.is_some_and(|most| serviced.len() >= most) {
                unserviced.push(&item["id"]);
                continue;
            }
            let Reply { status, headers, body, .. } = self.route(&inner(item).ok_or_else(invalid)?);
            let header = |(name, value)| json!({ "name": name, "value": value });
            serviced.push(json!({
                "id": item["id"],
                "status_code": status,
                "status_text": "",
                "headers": headers.into_iter().map(header).collect::<Vec<_>>(),
                "body": BASE64_STANDARD.encode(body),
                "execution_time": 0,
            }));
        }
        // Return the ID as a string, as PySNC expects even though it sends a number.
        let answer = json!({
            "batch_request_id": body["batch_request_id"].to_string().trim_matches('"'),
            "serviced_requests": serviced,
            "unserviced_requests": unserviced,
        });
        Ok(Reply::json(200, answer))
    }
}

fn inner(item: &Value) -> Option<ParsedRequest> {
    let mut request =
        Request::builder().method(item["method"].as_str()?).uri(item["url"].as_str()?);
    for header in item["headers"].as_array().into_iter().flatten() {
        request = request.header(header["name"].as_str()?, header["value"].as_str()?);
    }
    let body = BASE64_STANDARD.decode(item["body"].as_str().unwrap_or_default()).ok()?;
    request.body(body.into()).ok().map(ParsedRequest::new)
}
