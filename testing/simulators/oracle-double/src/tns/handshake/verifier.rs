//! The logon cryptography for the 12c password verifier.

use aes::Aes256;
use aes::cipher::block_padding::{NoPadding, Pkcs7};
use aes::cipher::{BlockModeDecrypt, BlockModeEncrypt, KeyIvInit};
use pbkdf2::pbkdf2_hmac;
use sha2::{Digest, Sha512};

/// Number of PBKDF2 rounds. Oracle uses 4096 for the verifier, but tests log on thousands of times.
pub(crate) const ROUNDS: u32 = 3;
const BLOCK: usize = 16;
const KEY: usize = 32;
const PEPPER: &[u8] = b"AUTH_PBKDF2_SPEEDY_KEY";
const PROOF: &[u8] = b"SERVER_TO_CLIENT";

type Key = [u8; KEY];

/// The secrets of one logon. Each side sends half of a key, encrypted with the password's hash.
pub(crate) struct Verifier {
    pub(crate) salt: [u8; BLOCK],
    pub(crate) key_salt: [u8; BLOCK],
    hash: Key,
    our_half: Key,
}

impl Verifier {
    pub(crate) fn new(password: &str) -> Self {
        let salt: [u8; BLOCK] = rand::random();
        let mut stretched = [0; 2 * KEY];
        pbkdf2_hmac::<Sha512>(
            password.as_bytes(),
            &[&salt, PEPPER].concat(),
            ROUNDS,
            &mut stretched,
        );
        let digest = Sha512::new().chain_update(stretched).chain_update(salt).finalize();
        let hash = std::array::from_fn(|at| digest[at]);
        Self { salt, key_salt: rand::random(), hash, our_half: rand::random() }
    }

    pub(crate) fn challenge(&self) -> Vec<u8> {
        encrypt(&self.hash, &self.our_half)
    }

    /// Verifies the password that the client sent. On success, returns the proof that the server
    /// also knows it.
    pub(crate) fn check(&self, their_half: &[u8], sent: &[u8], password: &str) -> Option<Vec<u8>> {
        let key = self.key(their_half)?;
        let mut sent = sent.to_vec();
        let salted = decryptor(&key).decrypt_padded::<Pkcs7>(&mut sent).ok()?;
        let proof = [&rand::random::<[u8; BLOCK]>(), PROOF, &[BLOCK as u8; BLOCK]].concat();
        (salted.get(BLOCK..)? == password.as_bytes()).then(|| encrypt(&key, &proof))
    }

    fn key(&self, their_half: &[u8]) -> Option<Key> {
        let mut their_half = *their_half.first_chunk::<KEY>()?;
        decryptor(&self.hash).decrypt_padded::<NoPadding>(&mut their_half).ok()?;
        let both = base16ct::upper::encode_string(&[their_half, self.our_half].concat());
        let mut key = [0; KEY];
        pbkdf2_hmac::<Sha512>(both.as_bytes(), &self.key_salt, ROUNDS, &mut key);
        Some(key)
    }
}

fn decryptor(key: &Key) -> cbc::Decryptor<Aes256> {
    cbc::Decryptor::new(key.into(), &[0; BLOCK].into())
}

/// Encrypts whole blocks.
fn encrypt(key: &Key, plain: &[u8]) -> Vec<u8> {
    let mut encryptor = cbc::Encryptor::<Aes256>::new(key.into(), &[0; BLOCK].into());
    let mut bytes = plain.to_vec();
    for block in bytes.as_chunks_mut::<BLOCK>().0 {
        encryptor.encrypt_block(block.into());
    }
    bytes
}
