//! Keeps the secrets of a form that is shown again, because a page never contains one. No I/O.
//!
//! The page has an empty field for each name that ends with `_secret`, and masks the passwords in
//! URLs. The real values stay in the form's draft on the server, and are restored at the next
//! submission. The field `forget_NAME` discards the kept value of `NAME`.

use std::collections::BTreeMap;

use highwater_connector::mask_url_passwords;

use super::form::Fields;
use crate::visit::text;

/// The submitted values that a page does not show as they are, by their fields' names. It has no
/// `Debug`, because of them.
#[derive(Clone, Default)]
pub(super) struct KeptSecrets(BTreeMap<String, String>);

impl KeptSecrets {
    pub(super) fn of(fields: &Fields) -> Self {
        let values = fields.keys().map(|name| (name.clone(), text(fields, name).to_owned()));
        Self(values.filter(|(name, value)| shown(name, value) != *value).collect())
    }

    /// Returns the names of the fields that have a kept value.
    pub(super) fn names(&self) -> Vec<&String> {
        self.0.keys().collect()
    }

    /// Puts each secret back into its field, unless the visitor has changed the field or dropped the secret.
    pub(super) fn restore(&self, fields: &mut Fields) {
        for (name, value) in &self.0 {
            let is_dropped = fields.contains_key(&format!("forget_{name}"));
            if !is_dropped && text(fields, name) == shown(name, value) {
                fields.insert(name.clone(), value.as_str().into());
            }
        }
    }
}

/// Returns the fields as a page may show them.
pub(super) fn without_secrets(fields: &Fields) -> Fields {
    fields.keys().map(|name| (name.clone(), shown(name, text(fields, name)).into())).collect()
}

fn shown(name: &str, value: &str) -> String {
    if name.ends_with("_secret") { String::new() } else { mask_url_passwords(value) }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_secret_survives_a_page_that_does_not_show_it() {
        let typed = json!({
            "database_url": "postgres://u:s3cret@h/d", "mask_secret": "s3cret", "webhook_secret": "s3cret",
            "redis_secret": "s3cret", "destination": "copy",
        });
        let typed = typed.as_object().unwrap();
        let mut page = without_secrets(typed);
        assert!(!json!(page).to_string().contains("s3cret"));

        page.insert("webhook_secret".to_owned(), "newer".into());
        page.insert("forget_redis_secret".to_owned(), "on".into());
        KeptSecrets::of(typed).restore(&mut page);
        let names = ["database_url", "mask_secret", "webhook_secret", "redis_secret"];
        assert_eq!(
            names.map(|name| text(&page, name)),
            ["postgres://u:s3cret@h/d", "s3cret", "newer", ""]
        );
    }
}
