//! Posts records to a webhook.
