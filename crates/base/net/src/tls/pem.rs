//! Reads PEM certificates and keys. Error messages never quote a file's contents, because a setting
//! could name any file, including one with secrets.

use std::io::{self, Read as _};
use std::path::Path;

pub use tokio_rustls::rustls::pki_types::pem::Error;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// The maximum size of a PEM file in bytes. For comparison, a bundle of all public certificate
/// authorities is about 200 KiB.
pub const MAX_FILE_BYTES: u64 = 4 << 20;

/// The reason that a PEM file cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The operating system reported an error.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The path does not name a regular file.
    #[error("not a regular file")]
    NotAFile,
    /// The file has this many bytes, which exceeds the limit.
    #[error("the file has {0} bytes, more than the limit of {MAX_FILE_BYTES}")]
    TooLarge(u64),
}

/// Reads a regular file of at most [`MAX_FILE_BYTES`].
///
/// # Errors
/// See [`ReadError`].
pub fn read_file(path: &Path) -> Result<Vec<u8>, ReadError> {
    // Checked first, because opening a pipe blocks.
    let metadata = std::fs::metadata(path)?;
    if !metadata.is_file() {
        return Err(ReadError::NotAFile);
    }
    let mut bytes = Vec::new();
    let read = std::fs::File::open(path)?.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)? as u64;
    if read > MAX_FILE_BYTES {
        return Err(ReadError::TooLarge(read.max(metadata.len())));
    }
    Ok(bytes)
}

/// Parses all certificates in PEM text.
///
/// # Errors
/// Fails if the text is malformed. Returns [`Error::NoItemsFound`] if it has no certificate.
pub fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, Error> {
    let all = CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>()?;
    if all.is_empty() { Err(Error::NoItemsFound) } else { Ok(all) }
}

/// Parses the first unencrypted private key.
pub fn private_key(pem: &[u8]) -> Option<PrivateKeyDer<'static>> {
    PrivateKeyDer::from_pem_slice(pem).ok()
}
