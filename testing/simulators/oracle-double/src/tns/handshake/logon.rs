//! The two logon calls. Their requests and responses are key-value pairs.

use std::collections::HashMap;
use std::io;

use base16ct::upper::encode_string as hex;

use crate::tns::call::session::MOST_CURSORS;
use crate::tns::handshake::verifier::{ROUNDS, Verifier};
use crate::tns::wire::completion;
use crate::tns::wire::message;
use crate::tns::wire::reader::Field::{Byte, Integer};
use crate::tns::wire::reader::{Reader, text};
use crate::tns::wire::writer::Writer;
use crate::tns::{ListenerConfig, Ora, Profile};

const VERIFIER_11G: u32 = 0x1b25;
const VERIFIER_12C: u32 = 0x4815;
/// The key whose flags identify the account's password verifier type.
const SALT: &str = "AUTH_VFR_DATA";
const INVALID_CREDENTIALS: u32 = 1017;

/// The user name and key-value pairs of either logon call.
pub(crate) struct Credentials {
    user: String,
    values: HashMap<Vec<u8>, Vec<u8>>,
}

impl Credentials {
    pub(crate) fn read(input: &mut Reader) -> io::Result<Self> {
        let (user_length, _mode, keys) = (input.pointer()?, input.integer()?, input.pointer()?);
        // Pointers for the response.
        input.skip(&[Byte, Byte])?;
        let user = text(input.announced(user_length)?)?;
        Ok(Self { user, values: input.list(keys, key_and_value)?.into_iter().collect() })
    }

    /// Verifies the user and password and returns the server's proof.
    pub(crate) fn check(
        &self,
        verifier: &Verifier,
        account: &ListenerConfig,
    ) -> Result<Vec<u8>, Ora> {
        let sent = self.bytes("AUTH_SESSKEY").zip(self.bytes("AUTH_PASSWORD"));
        sent.and_then(|(key, password)| verifier.check(&key, &password, &account.password))
            .filter(|_| self.user.eq_ignore_ascii_case(&account.user) && !account.only_11g_verifier)
            .ok_or_else(|| Ora::new(INVALID_CREDENTIALS, "invalid username/password; logon denied"))
    }

    fn bytes(&self, key: &str) -> Option<Vec<u8>> {
        base16ct::mixed::decode_vec(self.values.get(key.as_bytes())?).ok()
    }
}

fn key_and_value(input: &mut Reader) -> io::Result<(Vec<u8>, Vec<u8>)> {
    let pair = (input.counted()?, input.counted()?);
    input.skip(&[Integer]).map(|()| pair)
}

/// Writes the response to the first call. An unknown user also gets a challenge.
pub(crate) fn write_challenge(verifier: &Verifier, only_11g: bool, out: &mut Writer) {
    let mut values =
        vec![("AUTH_SESSKEY", hex(&verifier.challenge())), (SALT, hex(&verifier.salt))];
    if !only_11g {
        values.push(("AUTH_PBKDF2_CSK_SALT", hex(&verifier.key_salt)));
        values.push(("AUTH_PBKDF2_VGEN_COUNT", ROUNDS.to_string()));
        values.push(("AUTH_PBKDF2_SDER_COUNT", ROUNDS.to_string()));
    }
    write_values(&values, if only_11g { VERIFIER_11G } else { VERIFIER_12C }, out);
}

/// Writes the response to the second call.
pub(crate) fn write_welcome(proof: &[u8], profile: Profile, service: &str, out: &mut Writer) {
    let values = [
        ("AUTH_VERSION_NO", profile.release().to_string()),
        ("AUTH_SESSION_ID", "1".to_owned()),
        ("AUTH_SERIAL_NUM", "1".to_owned()),
        ("AUTH_SC_SERVICE_NAME", service.to_owned()),
        ("AUTH_MAX_OPEN_CURSORS", MOST_CURSORS.to_string()),
        ("AUTH_MAX_IDEN_LENGTH", "128".to_owned()),
        ("AUTH_SVR_RESPONSE", hex(proof)),
    ];
    write_values(&values, 0, out);
}

fn write_values(values: &[(&str, String)], verifier: u32, out: &mut Writer) {
    out.byte(message::PARAMETERS).count(values.len());
    for (key, value) in values {
        let flags = if *key == SALT { verifier } else { 0 };
        out.counted(key.as_bytes()).counted(value.as_bytes()).integer(flags);
    }
    completion::write_status(out);
}
