//! Test messages generated from a byte string of choices, so that failures shrink well.

use bytes::{Bytes, BytesMut};
use uuid::Uuid;

use crate::{ErrorCode, Message, Records, Secret};

/// Generates a message of one version from `choices`, and returns it with its encoding.
pub fn sampled<M: Message + Sample>(choices: &[u8], version: i16) -> (M, Bytes) {
    let message = M::sample(&mut Choices::new(choices, version));
    let mut out = BytesMut::new();
    message.encode(&mut out, version);
    (message, out.freeze())
}

/// The bytes that determine a generated message. Once they run out, all choices are zero.
pub struct Choices<'a> {
    bytes: &'a [u8],
    pub(crate) version: i16,
}

impl<'a> Choices<'a> {
    pub(crate) fn new(bytes: &'a [u8], version: i16) -> Self {
        Self { bytes, version }
    }

    fn byte(&mut self) -> u8 {
        let Some((first, rest)) = self.bytes.split_first() else { return 0 };
        self.bytes = rest;
        *first
    }

    fn bytes<const N: usize>(&mut self) -> [u8; N] {
        std::array::from_fn(|_| self.byte())
    }

    fn up_to(&mut self, most: u8) -> u8 {
        self.byte() % (most + 1)
    }

    /// Generates a value, or possibly null if `allowed`.
    pub(crate) fn nullable<T: Sample>(&mut self, allowed: bool) -> Option<T> {
        if allowed && self.up_to(2) == 0 { None } else { Some(T::sample(self)) }
    }
}

/// A type that can be generated from choices.
pub trait Sample: Sized {
    /// Generates a value.
    fn sample(choices: &mut Choices<'_>) -> Self;
}

macro_rules! numbers {
    ($($type:ident)*) => { $(
        impl Sample for $type {
            fn sample(choices: &mut Choices<'_>) -> Self {
                Self::from_be_bytes(choices.bytes())
            }
        }
    )* };
}

numbers! { i8 i16 i32 i64 }

impl Sample for bool {
    fn sample(choices: &mut Choices<'_>) -> Self {
        choices.up_to(1) == 1
    }
}

impl Sample for ErrorCode {
    fn sample(choices: &mut Choices<'_>) -> Self {
        Self(i16::sample(choices))
    }
}

impl Sample for Uuid {
    fn sample(choices: &mut Choices<'_>) -> Self {
        Self::from_bytes(choices.bytes())
    }
}

impl Sample for String {
    fn sample(choices: &mut Choices<'_>) -> Self {
        let letters = ['a', 'b', '-', '9', 'ß', '木'];
        (0..choices.up_to(6)).map(|_| letters[usize::from(choices.up_to(5))]).collect()
    }
}

impl Sample for Bytes {
    fn sample(choices: &mut Choices<'_>) -> Self {
        (0..choices.up_to(9)).map(|_| choices.byte()).collect()
    }
}

impl Sample for Records {
    fn sample(choices: &mut Choices<'_>) -> Self {
        Self::Here(Bytes::sample(choices))
    }
}

impl Sample for Secret {
    fn sample(choices: &mut Choices<'_>) -> Self {
        Self(Bytes::sample(choices))
    }
}

impl<T: Sample> Sample for Option<T> {
    fn sample(choices: &mut Choices<'_>) -> Self {
        choices.nullable(true)
    }
}

impl<T: Sample> Sample for Vec<T> {
    fn sample(choices: &mut Choices<'_>) -> Self {
        (0..choices.up_to(2)).map(|_| T::sample(choices)).collect()
    }
}
