//! Splits the bytes of a file into lines. No I/O.

use std::ops::Range;

/// A buffer of bytes that have been read but not yet returned as lines.
#[derive(Debug, Default)]
pub(crate) struct Lines {
    buffer: Vec<u8>,
    /// Index in the buffer at which the next line begins.
    start: usize,
    /// Index up to which the buffer has been searched without finding a line terminator.
    searched: usize,
}

impl Lines {
    /// Appends the next bytes of the file.
    pub(crate) fn push(&mut self, bytes: &[u8]) {
        self.buffer.drain(..self.start);
        self.searched -= self.start;
        self.start = 0;
        self.buffer.extend_from_slice(bytes);
    }

    /// Returns the next complete line without its terminator, and its length with the terminator. A
    /// line ends with LF, CR or CRLF.
    pub(crate) fn peek(&mut self) -> Option<(&[u8], usize)> {
        let (line, end) = self.find()?;
        self.searched = line.end;
        let taken = end - self.start;
        Some((self.buffer.get(line)?, taken))
    }

    /// Advances past the line that `peek` returned. `taken` is its length with the terminator.
    pub(crate) fn pass(&mut self, taken: usize) {
        self.start += taken;
        self.searched = self.start;
    }

    /// Returns the buffer range of the next complete line, and the index after its terminator.
    fn find(&mut self) -> Option<(Range<usize>, usize)> {
        let rest = self.buffer.get(self.searched..)?;
        let Some(found) = memchr::memchr2(b'\n', b'\r', rest) else {
            self.searched = self.buffer.len();
            return None;
        };

        let until = self.searched + found;
        let end = match (self.buffer.get(until), self.buffer.get(until + 1)) {
            (Some(b'\r'), Some(b'\n')) => until + 2,
            // The next byte decides between CR and CRLF, and so where the next line begins.
            (Some(b'\r'), None) => {
                self.searched = until;
                return None;
            }
            _ => until + 1,
        };
        Some((self.start..until, end))
    }

    /// Returns the number of buffered bytes of the unterminated line.
    pub(crate) fn unfinished(&self) -> usize {
        self.buffer.len() - self.start
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn all(lines: &mut Lines) -> Vec<(String, usize)> {
        let mut all = Vec::new();
        while let Some((line, taken)) = lines.peek() {
            all.push((String::from_utf8(line.to_vec()).unwrap(), taken));
            lines.pass(taken);
        }
        all
    }

    fn cut(text: &str) -> (Vec<(String, usize)>, usize) {
        let mut lines = Lines::default();
        lines.push(text.as_bytes());
        (all(&mut lines), lines.unfinished())
    }

    #[test]
    fn only_terminated_lines_are_returned_with_their_full_length() {
        let lines = |pairs: &[(&str, usize)]| -> Vec<(String, usize)> {
            pairs.iter().map(|(line, taken)| ((*line).to_owned(), *taken)).collect()
        };
        assert_eq!(cut("a\nbc\n\nd"), (lines(&[("a", 2), ("bc", 3), ("", 1)]), 1));
        assert_eq!(cut("a\r\nb\rc\n"), (lines(&[("a", 3), ("b", 2), ("c", 2)]), 0));
        assert_eq!(cut("a\r"), (lines(&[]), 2), "a line feed may follow");
        assert_eq!(cut(""), (lines(&[]), 0));
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn splitting_is_independent_of_chunk_boundaries(text in "[a\r\n]{0,40}", sizes in prop::collection::vec(1_usize..7, 40)) {
            let mut lines = Lines::default();
            let (mut found, mut rest) = (Vec::new(), text.as_bytes());
            for size in sizes {
                let (head, tail) = rest.split_at(size.min(rest.len()));
                rest = tail;
                lines.push(head);
                found.extend(all(&mut lines));
            }
            prop_assert_eq!((found, lines.unfinished()), cut(&text));
        }
    }
}
