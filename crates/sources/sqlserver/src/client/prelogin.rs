//! Asks a server whether it supports TLS. The `tiberius` driver does not report this, and attempts
//! a TLS handshake regardless.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// A PRELOGIN packet (MS-TDS 2.2.6.5) with a version and a request to encrypt only the login.
const REQUEST: [u8; 26] =
    [0x12, 1, 0, 26, 0, 0, 1, 0, 0, 0, 11, 0, 6, 1, 0, 17, 0, 1, 0xFF, 9, 0, 0, 0, 0, 0, 0];

const HEADER_BYTES: usize = 8;
const OPTION_ENCRYPTION: u8 = 1;
const OPTIONS_END: u8 = 0xFF;
const ENCRYPT_NOT_SUP: u8 = 2;

/// Returns true only if the server answers that it does not support encryption.
pub(super) async fn lacks_tls(mut socket: TcpStream) -> std::io::Result<bool> {
    socket.write_all(&REQUEST).await?;
    let mut header = [0; HEADER_BYTES];
    socket.read_exact(&mut header).await?;
    let length = usize::from(u16::from_be_bytes([header[2], header[3]]));
    let mut answer = vec![0; length.saturating_sub(HEADER_BYTES)];
    socket.read_exact(&mut answer).await?;
    Ok(encryption(&answer) == Some(ENCRYPT_NOT_SUP))
}

/// Returns the encryption option of a PRELOGIN response. Each option has a token, and the offset
/// and length of its value.
fn encryption(answer: &[u8]) -> Option<u8> {
    let mut options =
        answer.as_chunks::<5>().0.iter().take_while(|option| option[0] != OPTIONS_END);
    let [_, high, low, ..] = options.find(|option| option[0] == OPTION_ENCRYPTION)?;
    answer.get(usize::from(u16::from_be_bytes([*high, *low]))).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_truncated_answer_has_no_encryption_level() {
        let answer = &REQUEST[HEADER_BYTES..];
        assert_eq!(encryption(answer), Some(0));
        assert!((0..answer.len()).all(|length| encryption(&answer[..length]).is_none()));
    }
}
