//! `highwater oracle decode`: shows how the Oracle source parses LogMiner statements. Needs no
//! server.

use std::io::{self, BufRead, Read as _};

use highwater_oracle::statement::{Quoting, decode_line};
use highwater_pipeline_traits::error::{CommandError, Exit};

use crate::cli::args::oracle::QuotingArgument;
use crate::output;

/// Maximum input line length in bytes. Large enough for a multi-part statement with all its LOBs.
const MAX_LINE_BYTES: u64 = 64 << 20;

pub(crate) fn run(quoting: QuotingArgument) -> Result<(), CommandError> {
    let quoting = match quoting {
        QuotingArgument::Strict => Quoting::Strict,
        QuotingArgument::Relaxed => Quoting::Relaxed,
    };
    decode(io::stdin().lock(), quoting, |answer| output::line(&answer).map_err(CommandError::from))
}

/// Decodes each non-empty input line and passes the result to `answer`.
fn decode(
    mut input: impl BufRead,
    quoting: Quoting,
    mut answer: impl FnMut(String) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    let mut line = Vec::new();
    let mut number = 0u64;
    loop {
        line.clear();
        number += 1;
        let read = input.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut line)?;
        if read == 0 {
            return Ok(());
        }
        if read as u64 == MAX_LINE_BYTES && line.last() != Some(&b'\n') {
            return Err(too_long(number));
        }
        let text = String::from_utf8_lossy(&line);
        if !text.trim().is_empty() {
            answer(decode_line(text.trim_end(), quoting))?;
        }
    }
}

fn too_long(number: u64) -> CommandError {
    let what = format!("line {number} is longer than {MAX_LINE_BYTES} bytes");
    CommandError::new(Exit::Usage, "LINE_TOO_LONG", what)
        .kept("the results of the preceding lines were printed")
        .remedy("put one statement on each line")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answers(input: &str) -> Vec<String> {
        let mut answers = Vec::new();
        let keep = |answer| {
            answers.push(answer);
            Ok(())
        };
        decode(input.as_bytes(), Quoting::Strict, keep).unwrap();
        answers
    }

    #[test]
    fn decoding_continues_after_an_invalid_line() {
        let input = concat!(
            r#"{"id":1,"sql":"delete from \"A\".\"B\" where \"K\" = '1'","op_code":2}"#,
            "\n\n{\n",
            r#"{"id":2,"sql":"insert into nothing","op_code":1}"#,
        );
        let answers = answers(input);
        assert_eq!(answers.len(), 3);
        assert!(answers[0].starts_with(r#"{"id":1,"op":"delete","owner":"A","table":"B""#));
        assert!(answers[1].contains("no_json"), "{}", answers[1]);
        assert!(answers[2].contains(r#""code":"unexpected_token""#), "{}", answers[2]);
    }
}
