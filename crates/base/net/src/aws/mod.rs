//! AWS credentials from explicit settings, and the signed URLs with which AWS services log in.
//!
//! Nothing is read from the environment, and no address is contacted unless a setting selects it.
//! A server must check [`Credentials::endpoint`] and [`Credentials::token_file`] against its
//! allow-lists.

mod credentials;
mod provider;
mod signer;

pub use credentials::{Credentials, InvalidSetting, SettingNames, token_service};
pub use signer::{Presigning, Signer, SigningError};
