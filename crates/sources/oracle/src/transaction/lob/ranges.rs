//! Tracks the known ranges and length of a large object while its pieces arrive.

use super::run::Run;

/// The parts of a large object's content that are known from the redo.
#[derive(Clone, Debug)]
pub(crate) struct KnownRanges<R> {
    /// The start and content of each known range, sorted by start. Ranges never touch.
    runs: Vec<(u64, R)>,
    /// The object's length in characters or bytes, once it is known.
    length: Option<u64>,
}

impl<R: Run> KnownRanges<R> {
    /// Returns ranges in which nothing is known, as for an existing value.
    pub(crate) const fn unknown() -> Self {
        Self { runs: Vec::new(), length: None }
    }

    /// Returns ranges in which the whole value is known.
    pub(crate) fn whole(content: R) -> Self {
        let length = content.units();
        let runs = if length == 0 { Vec::new() } else { vec![(0, content)] };
        Self { runs, length: Some(length) }
    }

    /// Returns the memory used by the content, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.runs.iter().map(|(_, run)| run.bytes()).sum()
    }

    /// Returns the number of characters or bytes that a write at `offset` pads after the object's
    /// end. Returns 0 if the length is unknown.
    pub(crate) fn padding(&self, offset: u64) -> u64 {
        self.length.map_or(0, |length| offset.saturating_sub(length))
    }

    /// Applies `DBMS_LOB.WRITE` at a 0-based offset.
    pub(crate) fn write(&mut self, offset: u64, content: R) {
        let padding = self.padding(offset);
        if padding > 0 {
            self.put(offset - padding, R::filler(padding));
        }
        let end = offset + content.units();
        self.put(offset, content);
        self.length = self.length.map(|length| length.max(end));
    }

    /// Applies `DBMS_LOB.TRIM`, which shortens the large object to `length`.
    ///
    /// If `length` exceeds the tracked length, all tracked content is discarded. Oracle rejects
    /// such a trim, so the tracked length must have been wrong.
    pub(crate) fn trim(&mut self, length: u64) {
        if self.length.is_some_and(|known| known < length) {
            self.runs.clear();
        }
        self.cut(length);
        self.length = Some(length);
    }

    /// Applies `DBMS_LOB.ERASE`, which blanks existing content and keeps the length.
    pub(crate) fn erase(&mut self, offset: u64, units: u64) {
        self.put(offset, R::filler(self.erased(offset, units)));
    }

    /// Returns the number of characters or bytes that an erase blanks.
    pub(crate) fn erased(&self, offset: u64, units: u64) -> u64 {
        self.length.map_or(units, |length| units.min(length.saturating_sub(offset)))
    }

    /// Returns the value if its length and all of its content are known.
    pub(crate) fn value(&self) -> Option<R> {
        match (self.length?, self.runs.as_slice()) {
            (0, _) => Some(R::filler(0)),
            (length, [(0, run)]) if run.units() == length => Some(run.clone()),
            _ => None,
        }
    }

    /// Returns the same ranges with their content converted.
    pub(crate) fn map<S: Run>(&self, content: impl Fn(&R) -> S) -> KnownRanges<S> {
        let runs = self.runs.iter().map(|(start, run)| (*start, content(run))).collect();
        KnownRanges { runs, length: self.length }
    }

    /// Discards the known content from `offset` to the end of the large object.
    fn cut(&mut self, offset: u64) {
        self.runs.retain(|(start, _)| *start < offset);
        if let Some((start, run)) = self.runs.last_mut() {
            run.split_off(offset - *start);
        }
    }

    /// Overwrites the known content at `start`. Pieces mostly arrive in order, so the affected
    /// ranges are near the end.
    fn put(&mut self, start: u64, content: R) {
        if content.units() == 0 {
            return;
        }
        let end = start + content.units();
        let first = self.runs.partition_point(|(at, run)| at + run.units() < start);
        let after = first + self.runs[first..].partition_point(|(at, _)| *at <= end);
        let touched: Vec<_> = self.runs.splice(first..after, []).collect();
        self.runs.insert(first, join(touched, start, content));
    }
}

/// Merges new content with the known ranges that overlap or touch it.
fn join<R: Run>(touched: Vec<(u64, R)>, start: u64, content: R) -> (u64, R) {
    let end = start + content.units();
    let mut joined = (start, content);
    for (at, mut run) in touched {
        // An existing range keeps the parts that lie before and after the new content.
        let starts_earlier = at < start;
        let rest = run.split_off(if starts_earlier { start - at } else { 0 });
        let tail = after(rest, if starts_earlier { start } else { at }, end);
        if starts_earlier {
            run.append(joined.1);
            joined = (at, run);
        }
        joined.1.append(tail);
    }
    joined
}

/// Returns the part of `run` that lies after offset `end` in the large object. `run` begins at
/// offset `at`.
fn after<R: Run>(mut run: R, at: u64, end: u64) -> R {
    run.split_off(end.saturating_sub(at))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::transaction::lob::run::{Blank, Characters};

    fn text(value: &str) -> Characters {
        Characters::from(value.to_owned())
    }

    fn value(ranges: &KnownRanges<Characters>) -> Option<String> {
        ranges.value().map(Characters::into_text)
    }

    #[test]
    fn unseen_value_is_known_after_an_overwrite_and_a_trim() {
        let mut ranges = KnownRanges::unknown();
        ranges.write(0, text("abc"));
        ranges.write(3, text("def"));
        assert_eq!(value(&ranges), None, "there may be more behind it");
        ranges.trim(5);
        assert_eq!(value(&ranges).as_deref(), Some("abcde"));
    }

    #[test]
    fn a_gap_before_unseen_data_stays_unknown() {
        let mut ranges = KnownRanges::unknown();
        ranges.write(0, text("abc"));
        ranges.write(4, text("e"));
        ranges.trim(5);
        assert_eq!(value(&ranges), None);
        ranges.write(3, text("d"));
        assert_eq!(value(&ranges).as_deref(), Some("abcde"));
    }

    #[test]
    fn a_write_past_the_known_end_pads() {
        let mut ranges = KnownRanges::whole(text("ab"));
        assert_eq!(ranges.padding(4), 2);
        ranges.write(4, text("é"));
        assert_eq!(value(&ranges).as_deref(), Some("ab  é"));
        let mut ranges = KnownRanges::whole(vec![7_u8]);
        ranges.write(3, vec![9]);
        assert_eq!(ranges.value(), Some(vec![7, 0, 0, 9]));
    }

    #[test]
    fn an_erase_blanks_what_is_there_and_no_more() {
        let mut ranges = KnownRanges::whole(text("abcdef"));
        ranges.erase(4, 9);
        ranges.erase(0, 1);
        assert_eq!(value(&ranges).as_deref(), Some(" bcd  "));
        ranges.erase(8, 2);
        assert_eq!(value(&ranges).as_deref(), Some(" bcd  "));
    }

    #[test]
    fn trim_to_zero_makes_any_value_known() {
        let mut ranges = KnownRanges::<Characters>::unknown();
        ranges.trim(0);
        assert_eq!(value(&ranges).as_deref(), Some(""));
    }

    #[test]
    fn trim_past_the_known_length_discards_the_known_content() {
        let mut ranges = KnownRanges::whole(text("abc"));
        ranges.trim(4);
        ranges.write(3, text("d"));
        assert_eq!(value(&ranges), None, "then what was before it may not have been there either");
        ranges.write(0, text("wxyz"));
        assert_eq!(value(&ranges).as_deref(), Some("wxyz"));
    }

    #[test]
    fn ranges_are_the_same_without_their_content() {
        let mut ranges = KnownRanges::unknown();
        ranges.write(2, text("cde"));
        ranges.write(8, text("i"));
        let mut blank = ranges.map(|run| Blank(run.units()));
        assert_eq!((ranges.bytes(), blank.bytes()), (4, 0));
        blank.write(0, Blank(2));
        blank.trim(5);
        assert_eq!(blank.value(), Some(Blank(5)));
    }

    /// A call of `DBMS_LOB`.
    #[derive(Clone, Debug)]
    enum Call {
        Write(u64, String),
        Trim(u64),
        Erase(u64, u64),
    }

    fn call() -> impl Strategy<Value = Call> {
        prop_oneof![
            4 => (0..24_u64, "[abcé\u{1f600}]{1,6}").prop_map(|(at, text)| Call::Write(at, text)),
            1 => (0..24_u64).prop_map(Call::Trim),
            1 => (0..24_u64, 1..8_u64).prop_map(|(at, units)| Call::Erase(at, units)),
        ]
    }

    /// Reference model: the actual value, and the parts of it that are known from the calls alone.
    struct Model {
        actual: Vec<char>,
        is_known: Vec<bool>,
        is_length_known: bool,
    }

    impl Model {
        fn new(base: &str, is_known: bool) -> Self {
            let actual: Vec<char> = base.chars().collect();
            let is_known_flags = vec![is_known; actual.len()];
            Self { actual, is_known: is_known_flags, is_length_known: is_known }
        }

        /// Applies a call as the database does. Returns false if the database would reject it.
        fn apply(&mut self, call: &Call) -> bool {
            match call {
                Call::Write(at, text) => self.write(*at as usize, text),
                Call::Trim(length) if *length as usize > self.actual.len() => return false,
                Call::Trim(length) => {
                    self.actual.truncate(*length as usize);
                    self.is_known.truncate(*length as usize);
                    self.is_length_known = true;
                }
                Call::Erase(at, units) => {
                    let end = (at + units).min(self.actual.len() as u64);
                    for unit in *at..end {
                        self.set(unit as usize, ' ');
                    }
                }
            }
            true
        }

        fn write(&mut self, at: usize, text: &str) {
            while self.actual.len() < at {
                self.actual.push(' ');
                self.is_known.push(self.is_length_known);
            }
            for (unit, character) in text.chars().enumerate() {
                self.set(at + unit, character);
            }
        }

        fn set(&mut self, unit: usize, character: char) {
            if unit == self.actual.len() {
                self.actual.push(' ');
                self.is_known.push(true);
            }
            self.actual[unit] = character;
            self.is_known[unit] = true;
        }

        fn is_known(&self) -> bool {
            self.is_length_known && self.is_known.iter().all(|known| *known)
        }
    }

    fn apply(ranges: &mut KnownRanges<Characters>, call: &Call) {
        match call {
            Call::Write(at, value) => ranges.write(*at, text(value)),
            Call::Trim(length) => ranges.trim(*length),
            Call::Erase(at, units) => ranges.erase(*at, *units),
        }
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn known_value_always_matches_the_model(
            base in "[xyz]{0,12}",
            is_known in any::<bool>(),
            calls in prop::collection::vec(call(), 0..24),
        ) {
            let mut model = Model::new(&base, is_known);
            let mut ranges =
                if is_known { KnownRanges::whole(text(&base)) } else { KnownRanges::unknown() };
            for call in &calls {
                if model.apply(call) {
                    apply(&mut ranges, call);
                }
                let actual: String = model.actual.iter().collect();
                prop_assert!(value(&ranges).is_none_or(|value| value == actual), "{:?}", call);
                // The ranges may know more than the model, because an erased range and padding have
                // the same content.
                prop_assert!(!model.is_known() || value(&ranges).is_some(), "{:?}", call);
            }
        }
    }
}
