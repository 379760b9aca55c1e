//! Parses the locations in Iceberg metadata. They resemble URLs, but are not percent-encoded.

use std::path::{Component, Path};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Location<'a> {
    Local(&'a Path),
    S3 { bucket: &'a str, key: &'a str },
}

impl<'a> Location<'a> {
    pub(crate) fn parse(text: &'a str) -> Result<Self, &'static str> {
        if let Some(("s3" | "s3a" | "s3n", rest)) = text.split_once("://") {
            let (bucket, key) = rest.split_once('/').unwrap_or((rest, ""));
            let is_valid = bucket.starts_with(|first: char| first.is_ascii_alphanumeric())
                && bucket
                    .bytes()
                    .all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte));
            if !is_valid {
                return Err("must name a bucket with only letters, digits, '.', '-' and '_'");
            }
            if key.starts_with('/') || object_store::path::Path::parse(key).is_err() {
                return Err("must not contain '//', a '.' or '..' segment, or a control character");
            }
            return Ok(Self::S3 { bucket, key: key.trim_end_matches('/') });
        }

        let path = text.strip_prefix("file://").or(text.strip_prefix("file:")).unwrap_or(text);
        if path.starts_with('/') {
            Ok(Self::Local(Path::new(path)))
        } else {
            Err("must be an absolute path or an s3:// URL")
        }
    }

    /// Returns whether a file is below a folder, however the two spell their scheme.
    pub(crate) fn is_below(file: &'a str, folder: &'a str) -> bool {
        match (Self::parse(file), Self::parse(folder)) {
            (Ok(Self::Local(file)), Ok(Self::Local(folder))) => file
                .strip_prefix(folder)
                .is_ok_and(|rest| rest.components().all(|part| part != Component::ParentDir)),
            (Ok(Self::S3 { bucket, key }), Ok(Self::S3 { bucket: other, key: prefix })) => {
                bucket == other && Path::new(key).starts_with(prefix)
            }
            _ => false,
        }
    }

    /// Returns whether two texts name the same place, possibly through symbolic links.
    pub(crate) fn same(first: &'a str, second: &'a str) -> bool {
        match (Self::parse(first), Self::parse(second)) {
            (Ok(first), Ok(second)) if first == second => true,
            (Ok(Self::Local(first)), Ok(Self::Local(second))) => {
                first.canonicalize().is_ok_and(|real| second.canonicalize().ok() == Some(real))
            }
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_contains_only_its_descendants() {
        assert!(Location::is_below("file:/t/data/day=1/f", "file:///t"));
        assert!(Location::is_below("s3a://b/t/f", "s3://b/t/"));
        for file in ["/t2/f", "/t/../f", "s3://b/t2/f", "s3://b/t/../f", "s3://c/t/f"] {
            assert!(!Location::is_below(file, "/t") && !Location::is_below(file, "s3://b/t"));
        }
    }
}
