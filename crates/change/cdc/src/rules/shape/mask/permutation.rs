//! Replaces each digit and letter of a text by another of its alphabet, so that different texts stay different.
//!
//! A text's *shape* is its punctuation, and the alphabet of each other character. A Feistel network permutes
//! the texts of one shape. It ignores case and trailing spaces, as many unique indexes do.
//!
//! Copies store the results, so nothing here may change, and nothing may depend on a version of Unicode.
//!
//! Each replaced character is a *symbol*: an index into its alphabet. Each round adds a keyed hash
//! of one half of the symbols to the other half. A round can be undone, so no two texts get the
//! same result.

#![expect(clippy::single_range_in_vec_init, reason = "an alphabet is a list of ranges")]

use std::ops::RangeInclusive;

use aws_lc_rs::hmac;

const ROUNDS: u8 = 10;

/// The distance of each of the [`CASED`] letters from its capital.
const CASE_DISTANCE: u32 = 0x20;
/// A character in none of the tables is replaced within its aligned block of this many code points.
const BLOCK: u32 = 0x80;

type CharacterRanges = &'static [RangeInclusive<char>];

const DIGITS: CharacterRanges = &['0'..='9'];
const LEADING_DIGITS: CharacterRanges = &['1'..='9'];
/// The small letters of Latin, Latin-1, Greek and Cyrillic.
const CASED: [CharacterRanges; 4] = [
    &['a'..='z'],
    &['\u{e0}'..='\u{f6}', '\u{f8}'..='\u{fe}'],
    &['\u{3b1}'..='\u{3c1}', '\u{3c3}'..='\u{3c9}'],
    &['\u{430}'..='\u{44f}'],
];
/// The rest of Latin-1, then Hebrew, Arabic, Hiragana, Katakana, Han and Hangul.
const CASELESS: [CharacterRanges; 7] = [
    &['\u{df}'..='\u{df}', '\u{ff}'..='\u{ff}'],
    &['\u{5d0}'..='\u{5ea}'],
    &['\u{627}'..='\u{63a}', '\u{641}'..='\u{64a}'],
    &['\u{3041}'..='\u{3096}'],
    &['\u{30a1}'..='\u{30fa}'],
    &['\u{4e00}'..='\u{9fa5}'],
    &['\u{ac00}'..='\u{d7a3}'],
];
/// The characters that stay, unless another table has them.
const PUNCTUATION: CharacterRanges =
    &['\0'..='\u{ff}', '\u{2000}'..='\u{207f}', '\u{3000}'..='\u{303f}'];

fn contains(ranges: CharacterRanges, letter: char) -> bool {
    ranges.iter().any(|range| range.contains(&letter))
}

fn width(range: &RangeInclusive<char>) -> u32 {
    u32::from(*range.end()) - u32::from(*range.start()) + 1
}

/// Returns the small letter of a capital in [`CASED`].
fn small_letter(capital: char) -> Option<char> {
    let small = char::from_u32(u32::from(capital) + CASE_DISTANCE)?;
    CASED.into_iter().any(|ranges| contains(ranges, small)).then_some(small)
}

/// The characters that can replace each other. No two alphabets of one position overlap.
#[derive(Clone, Copy)]
enum Alphabet {
    Listed(CharacterRanges),
    /// The unlisted characters of the block that begins with this code point.
    Block(u32),
}

impl Alphabet {
    /// Returns `None` for punctuation and capitals.
    fn of(letter: char) -> Option<Self> {
        let mut listed = [DIGITS].into_iter().chain(CASED).chain(CASELESS);
        match listed.find(|ranges| contains(ranges, letter)) {
            Some(ranges) => Some(Self::Listed(ranges)),
            None if contains(PUNCTUATION, letter) || small_letter(letter).is_some() => None,
            None => Some(Self::Block(u32::from(letter) / BLOCK * BLOCK)),
        }
    }

    fn unlisted(start: u32) -> impl Iterator<Item = char> {
        let block = (start..start + BLOCK).filter_map(char::from_u32);
        block.filter(|letter| matches!(Self::of(*letter), Some(Self::Block(_))))
    }

    /// Returns the number of its characters that precede a code point.
    fn count_below(self, code: u32) -> u32 {
        match self {
            Self::Listed(ranges) => ranges
                .iter()
                .map(|range| code.saturating_sub(u32::from(*range.start())).min(width(range)))
                .sum(),
            Self::Block(start) => {
                Self::unlisted(start).map(|it| u32::from(u32::from(it) < code)).sum()
            }
        }
    }

    fn nth(self, index: u32) -> Option<char> {
        match self {
            Self::Listed(ranges) => ranges.iter().cloned().flatten().nth(index as usize),
            Self::Block(start) => Self::unlisted(start).nth(index as usize),
        }
    }
}

/// A character that is replaced.
struct Symbol {
    /// Its index in the text.
    position: usize,
    alphabet: Alphabet,
    /// The number of characters in the alphabet.
    size: u32,
    /// Its index in the alphabet.
    index: u32,
    is_capital: bool,
}

impl Symbol {
    fn letter(&self) -> Option<char> {
        let small = u32::from(self.alphabet.nth(self.index)?);
        char::from_u32(if self.is_capital { small - CASE_DISTANCE } else { small })
    }
}

/// A keyed permutation of texts.
#[derive(Clone, Debug)]
pub(super) struct ShapePermutation {
    key: hmac::Key,
    keep_first: usize,
}

impl ShapePermutation {
    pub(super) fn new(mask_key: &hmac::Key, keep_first: usize) -> Self {
        // With a key of its own, no hashed column shows the values of a round.
        let key = hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(mask_key, b"\0shape").as_ref());
        Self { key, keep_first }
    }

    pub(super) fn apply(&self, value: &str) -> String {
        let trimmed = value.trim_end_matches(' ');
        let mut letters: Vec<char> = trimmed.chars().collect();
        let (shape, mut symbols) = self.split(&letters);
        let shape = hmac::sign(&self.key, shape.as_bytes());

        let middle = symbols.len() / 2;
        let (mut changed, mut other) = symbols.split_at_mut(middle);
        for round in 0..ROUNDS {
            self.shift(shape.as_ref(), round, other, changed);
            std::mem::swap(&mut changed, &mut other);
        }

        for symbol in &symbols {
            letters[symbol.position] = symbol.letter().unwrap_or(char::REPLACEMENT_CHARACTER);
        }
        String::from_iter(letters) + &value[trimmed.len()..]
    }

    /// Returns the characters to replace, and the shape: the text with the first of its alphabet for each of them.
    fn split(&self, letters: &[char]) -> (String, Vec<Symbol>) {
        // A number gains and loses no leading zero, which would make a phone number or a JSON number invalid.
        let mut digits = (0..letters.len()).filter(|at| letters[*at].is_ascii_digit());
        let first_digit = digits.next();
        // A single digit cannot be a leading zero, so it may become any digit.
        let leading = if digits.next().is_some() { first_digit } else { None };

        let mut shape = String::new();
        let mut symbols = Vec::new();
        for (position, &original) in letters.iter().enumerate() {
            let letter = small_letter(original).unwrap_or(original);
            let alphabet = match letter {
                _ if position < self.keep_first => None,
                '0' if leading == Some(position) => None,
                _ if leading == Some(position) => Some(Alphabet::Listed(LEADING_DIGITS)),
                _ => Alphabet::of(letter),
            };
            let Some(alphabet) = alphabet else {
                shape.push(letter);
                continue;
            };

            shape.extend(alphabet.nth(0));
            symbols.push(Symbol {
                position,
                alphabet,
                size: alphabet.count_below(u32::MAX),
                index: alphabet.count_below(letter.into()),
                is_capital: letter != original,
            });
        }
        (shape, symbols)
    }

    /// Runs one round: moves each `changed` symbol within its alphabet, by a distance that the `other` half decides.
    fn shift(&self, shape: &[u8], round: u8, other: &[Symbol], changed: &mut [Symbol]) {
        const DISTANCES_PER_DIGEST: usize = 8;

        let mut input = [shape, &[round]].concat();
        input.extend(other.iter().flat_map(|symbol| symbol.index.to_be_bytes()));

        for symbols in changed.chunks_mut(DISTANCES_PER_DIGEST) {
            let digest = hmac::sign(&self.key, &input);
            let (distances, _) = digest.as_ref().as_chunks::<4>();
            for (symbol, distance) in symbols.iter_mut().zip(distances) {
                let distance = u32::from_be_bytes(*distance) % symbol.size;
                symbol.index = (symbol.index + distance) % symbol.size;
            }
            // Further symbols need another digest. No round has the number `ROUNDS`, so this input
            // differs from the first one of every round.
            input = [digest.as_ref(), &[ROUNDS]].concat();
        }
    }
}
