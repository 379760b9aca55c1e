//! Fuzz targets (rule T5), one function per parser, run by `testing/fuzz`. Each accepts arbitrary
//! bytes. A panic or disproportionate memory use is a bug.

use std::num::NonZeroU32;
use std::sync::LazyLock;

use crate::authn::certificate::{Certificate, SubjectRules};
use crate::authn::http_header::AuthorizationHeader;
use crate::authn::mechanism::Hash;
use crate::authn::password::Password;
use crate::authn::plain;
use crate::authn::scram::ClientFirst;
use crate::authn::token::Token;
use crate::authn::verifier::Verifier;
use crate::authz::grant::Grant;
use crate::authz::principal::Principal;
use crate::users::file::UsersFile;

/// A fuzz target's name and function.
pub type FuzzEntry = (&'static str, fn(&[u8]));

/// All fuzz targets of this crate.
pub const ENTRIES: &[FuzzEntry] = &[
    ("users-file", users),
    ("grant", grant),
    ("verifier", verifier),
    ("plain-login", plain_login),
    ("authorization-header", authorization),
    ("token", token),
    ("scram-login", scram_login),
    ("client-certificate", certificate),
    ("subject-rules", subject_rules),
];

/// Checks that a parsed users file survives a round trip.
fn users(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else { return };
    let file = UsersFile::new("users.toml");
    let Ok(contents) = file.parse(text) else { return };
    let written = contents.to_text();
    let again = file.parse(&written).map(|again| again.to_text());
    assert!(matches!(&again, Ok(again) if *again == written), "{written}: {again:?}");
}

fn grant(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else { return };
    let Ok(grant) = text.parse::<Grant>() else { return };
    assert!(matches!(grant.to_string().parse(), Ok(again) if grant == again), "{grant}");
}

fn authorization(input: &[u8]) {
    let _ = AuthorizationHeader::parse(input);
}

fn token(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else { return };
    let Some(token) = Token::parse(text) else { return };
    assert_eq!(Token::parse(&token.to_text()), Some(token));
}

fn verifier(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else { return };
    let Some(verifier) = Verifier::parse(text) else { return };
    assert_eq!(Verifier::parse(&verifier.to_text()), Some(verifier));
}

fn plain_login(input: &[u8]) {
    if let Ok((user, _)) = plain::parse(input) {
        assert!(!user.is_empty());
    }
}

/// The password verifier of the user in RFC 7677's example, so that fuzz inputs can use that
/// example's messages.
static PENCIL: LazyLock<Verifier> = LazyLock::new(|| {
    let salt = [
        0x5b, 0x6d, 0x99, 0x68, 0x9d, 0x12, 0x35, 0x8e, 0xec, 0xa0, 0x4b, 0x14, 0x12, 0x36, 0xfa,
        0x81,
    ];
    Verifier::with_salt(Hash::Sha256, &Password::new(b"pencil"), salt.to_vec(), ROUNDS)
});
const ROUNDS: NonZeroU32 = NonZeroU32::new(4_096).unwrap();
const NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";

/// Runs a SCRAM login. The input holds the client's first and final messages, one per line.
fn scram_login(input: &[u8]) {
    let mut messages = input.splitn(2, |byte| *byte == b'\n');
    let Ok(first) = ClientFirst::parse(messages.next().unwrap_or_default()) else { return };
    let principal = Principal::user(&first.user);
    let challenge = first.challenge(PENCIL.clone(), Some(principal.clone()), NONCE);
    let asked = String::from_utf8(challenge.message());
    assert!(asked.is_ok_and(|asked| asked.starts_with("r=")));
    if let Ok((who, _)) = challenge.answer(messages.next().unwrap_or_default()) {
        assert_eq!(who, principal);
    }
}

fn certificate(input: &[u8]) {
    if let Some(certificate) = Certificate::read(input) {
        let _ = SubjectRules::default().user(&certificate.subject);
    }
}

/// Applies mapping rules. The input holds the rules, a line feed and a subject.
fn subject_rules(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else { return };
    let (rules, subject) = text.split_once('\n').unwrap_or((text, "CN=ann,O=shop"));
    let Ok(rules) = SubjectRules::parse(rules) else { return };
    assert!(rules.user(subject).is_none_or(|user| !user.is_empty()));
}
