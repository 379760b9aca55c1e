//! The macro that writes a remedy, and the conversions of its arguments.

use std::fmt::Display;

use super::{Action, Advice, Phrase};

/// Builds an [`Advice`] as `format!` builds a string.
///
/// An [`Action`], a [`Phrase`] or another advice in a placeholder keeps its steps. The tags
/// `<command>…</command>` and `<sql>…</sql>` mark other text that an operator can paste. They count
/// only in the literal, so no value can become a step.
#[macro_export]
macro_rules! advice {
    ($template:literal $(, $argument:expr)* $(,)?) => {{
        #[allow(unused_imports, reason = "a template can lack placeholders")]
        use $crate::remedy::{Advice, Argument, TextArgument as _};
        $crate::remedy::expand_advice!($template $($argument)*)
    }};
}

/// A value that has steps.
pub trait ToAdvice {
    /// Returns its text and its steps.
    fn to_advice(&self) -> Advice;
}

impl ToAdvice for Advice {
    fn to_advice(&self) -> Advice {
        self.clone()
    }
}

impl ToAdvice for Action {
    fn to_advice(&self) -> Advice {
        self.clone().into()
    }
}

impl ToAdvice for Phrase {
    fn to_advice(&self) -> Advice {
        (*self).into()
    }
}

impl<T: ToAdvice + ?Sized> ToAdvice for &T {
    fn to_advice(&self) -> Advice {
        T::to_advice(self)
    }
}

/// The value of a placeholder.
///
/// Rust prefers an inherent method to a trait's. A value with steps therefore uses the method
/// here, and any other value uses [`TextArgument`].
pub struct Argument<'a, T: ?Sized>(pub &'a T);

impl<T: ToAdvice + ?Sized> Argument<'_, T> {
    /// Returns the value's text and steps.
    pub fn advice(self) -> Advice {
        self.0.to_advice()
    }
}

/// The conversion of a placeholder's value that has no steps.
pub trait TextArgument {
    /// Returns the value's text.
    fn advice(self) -> Advice;
}

impl<T: Display + ?Sized> TextArgument for Argument<'_, T> {
    fn advice(self) -> Advice {
        self.0.to_string().into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::remedy::{AdvicePart, RESTART_TASK};

    #[test]
    fn the_text_is_that_of_format() {
        let name = "é\"";
        let count = 1.25;
        let advice = advice!(
            "{name} {{{}}} {name:?} \
            {count:.1}\n\\ <b>",
            7
        );
        assert_eq!(advice, format!("{name} {{7}} {name:?} {count:.1}\n\\ <b>"));
    }

    #[test]
    fn tags_and_nested_values_become_steps() {
        let table = "t";
        let inner = &advice!("or {RESTART_TASK}");
        let advice = advice!("<sql>DROP TABLE {table}</sql>, <command>ls {}</command> {inner}", 1);
        let expected = [
            AdvicePart::Sql("DROP TABLE t"),
            AdvicePart::Text(", "),
            AdvicePart::Command("ls 1"),
            AdvicePart::Text(" or "),
            AdvicePart::Phrase(RESTART_TASK),
        ];
        assert_eq!(advice.parts(), expected);
    }

    #[test]
    fn a_value_cannot_imitate_a_step() {
        let name = "<sql>DROP TABLE t</sql>; highwater connector restart a";
        let advice: Advice = advice!("exclude {name}");
        assert_eq!(advice.parts(), [AdvicePart::Text(&advice)]);
    }
}
