//! The syntax of type names, which all databases share.

/// A type's name, such as `timestamp(3) with time zone`, split into its parts.
pub(super) struct TypeName {
    /// The whole name in lower case, without comments.
    pub(super) text: String,
    /// The words outside the parentheses. For an array, they are those of its elements.
    pub(super) words: String,
    /// The numbers in the parentheses.
    sizes: Vec<i64>,
    /// Whether the parentheses have anything but numbers, as in `enum('a')`.
    pub(super) has_text_arguments: bool,
    pub(super) is_array: bool,
}

impl TypeName {
    pub(super) fn parse(declared: &str) -> Self {
        // MariaDB appends comments, such as /*M!100301 COMPRESSED*/.
        let text = declared.split("/*").next().unwrap_or_default().trim().to_ascii_lowercase();
        let (words, sizes, is_plain) = split_type(text.trim_end_matches("[]"));
        let is_array = element_name(declared).is_some();
        Self { text, words, sizes, has_text_arguments: !is_plain, is_array }
    }

    /// Returns the words without the schema that an extension's type has.
    pub(super) fn unqualified(&self) -> &str {
        self.words.rsplit('.').next().unwrap_or_default()
    }

    /// Returns the first number, which is a length or a count of digits.
    pub(super) fn size(&self) -> Option<u32> {
        u32::try_from(*self.sizes.first()?).ok()
    }

    /// Returns a decimal's precision and scale, converted so that `0 <= scale <= precision`. Oracle
    /// and PostgreSQL allow a scale outside that range.
    pub(super) fn decimal(&self) -> Option<(u32, u32)> {
        let precision = *self.sizes.first()?;
        let scale = self.sizes.get(1).copied().unwrap_or(0);
        let clamped = |digits: i64| u32::try_from(digits.clamp(0, 100_000)).unwrap_or_default();
        Some((clamped((precision - scale.min(0)).max(scale)), clamped(scale)))
    }
}

/// Returns the name of the elements' type, if `declared` names an array.
pub(crate) fn element_name(declared: &str) -> Option<&str> {
    declared.strip_suffix("[]")
}

/// Removes the labels from a name such as `enum('a','b')`.
pub fn remove_labels(declared: &mut String) {
    declared.truncate(declared.find("('").unwrap_or(declared.len()));
}

/// Splits a type declaration such as `decimal(10,2)`. Returns its words, the numbers in its
/// parentheses, and whether the parentheses contain only numbers.
pub fn split_type(declared: &str) -> (String, Vec<i64>, bool) {
    let mut words = String::new();
    let mut sizes = Vec::new();
    let mut is_plain = true;
    let mut rest = declared;
    while let Some((head, tail)) = rest.split_once('(') {
        let (inside, tail) = tail.split_once(')').unwrap_or(("?", ""));
        for size in inside.split(',') {
            is_plain &= size.trim().parse::<i32>().is_ok();
            // Oracle writes VARCHAR2(30 CHAR).
            let number = size.split_whitespace().next().and_then(|it| it.parse::<i32>().ok());
            sizes.extend(number.map(i64::from));
        }
        words.extend([head, " "]);
        rest = tail;
    }
    words.push_str(rest);
    (words.split_ascii_whitespace().collect::<Vec<_>>().join(" "), sizes, is_plain)
}
