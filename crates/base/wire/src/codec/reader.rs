//! Decoding. Every length is compared with the remaining bytes before anything is allocated.

use alloc::vec::Vec;
use core::marker::PhantomData;
use core::str::FromStr;

use bytes::Bytes;

use super::{Coded, DecodeError, DecodeFault, Format};
use crate::{reader, varint};

const RESERVE_MAX: usize = 1024;

/// A decoder for untrusted bytes.
#[derive(Debug)]
pub struct Reader<'a, F> {
    rest: &'a [u8],
    length: usize,
    shared: Option<&'a Bytes>,
    format: PhantomData<F>,
}

impl<'a, F: Format> Reader<'a, F> {
    /// Creates a reader that copies values of type [`Bytes`].
    pub const fn new(bytes: &'a [u8]) -> Self {
        Self {
            rest: bytes,
            length: bytes.len(),
            shared: None,
            format: PhantomData,
        }
    }

    /// Creates a reader whose values of type [`Bytes`] are slices of `bytes`.
    pub fn shared(bytes: &'a Bytes) -> Self {
        Self {
            shared: Some(bytes),
            ..Self::new(bytes)
        }
    }

    pub fn version(mut self, version: u8) -> Result<Self, DecodeError> {
        let at = self.position();
        let found = self.u8()?;
        let fault = DecodeFault::Version(F::NAME, found);
        (found == version)
            .then_some(self)
            .ok_or(DecodeError { at, fault })
    }

    pub fn get<T: Coded<F>>(&mut self) -> Result<T, DecodeError> {
        T::read(self)
    }

    /// Reads a value and checks that no bytes remain.
    pub fn last<T: Coded<F>>(mut self) -> Result<T, DecodeError> {
        let value = self.get()?;
        self.finish().map(|()| value)
    }

    pub const fn finish(self) -> Result<(), DecodeError> {
        match self.rest.len() {
            0 => Ok(()),
            left => Err(self.error(DecodeFault::TrailingBytes(left))),
        }
    }

    pub fn u8(&mut self) -> Result<u8, DecodeError> {
        self.array().map(|[byte]| byte)
    }

    pub fn raw(&mut self, length: usize) -> Result<&'a [u8], DecodeError> {
        let taken = self.rest.split_off(..length);
        taken.ok_or_else(|| self.error(DecodeFault::Truncated))
    }

    pub fn bytes(&mut self, length: usize) -> Result<Bytes, DecodeError> {
        self.raw(length).map(|taken| self.keep(taken))
    }

    pub fn rest(&mut self) -> Bytes {
        let rest = core::mem::take(&mut self.rest);
        self.keep(rest)
    }

    pub fn sized(&mut self) -> Result<&'a [u8], DecodeError> {
        let length = self.count()?;
        self.raw(length)
    }

    pub fn text(&mut self) -> Result<&'a str, DecodeError> {
        str::from_utf8(self.sized()?).map_err(|_| self.invalid("text"))
    }

    pub fn name<T: FromStr>(&mut self) -> Result<T, DecodeError> {
        self.text()?.parse().map_err(|_| self.invalid("name"))
    }

    pub fn count(&mut self) -> Result<usize, DecodeError> {
        self.get().map(|count: u32| count as usize)
    }

    pub fn items<T: Coded<F>>(&mut self, count: usize) -> Result<Vec<T>, DecodeError> {
        if count > self.rest.len() {
            return Err(self.error(DecodeFault::Truncated));
        }
        self.check(count <= F::LIST_MAX, "list")?;
        let mut items = Vec::with_capacity(count.min(RESERVE_MAX));
        for _ in 0..count {
            items.push(self.get()?);
        }
        Ok(items)
    }

    pub const fn remaining(&self) -> &'a [u8] {
        self.rest
    }

    pub const fn position(&self) -> usize {
        self.length - self.rest.len()
    }

    /// Fails with "invalid `what`" unless `is_valid`.
    pub const fn check(&self, is_valid: bool, what: &'static str) -> Result<(), DecodeError> {
        if is_valid {
            Ok(())
        } else {
            Err(self.invalid(what))
        }
    }

    pub const fn invalid(&self, what: &'static str) -> DecodeError {
        self.error(DecodeFault::Invalid(what))
    }

    pub const fn unknown(&self, what: &'static str, tag: u8) -> DecodeError {
        self.error(DecodeFault::Tag(what, tag))
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let split = self.rest.split_first_chunk();
        let (taken, rest) = split.ok_or_else(|| self.error(DecodeFault::Truncated))?;
        self.rest = rest;
        Ok(*taken)
    }

    pub(super) fn varint(&mut self) -> Result<u64, DecodeError> {
        let mut digits = reader::Reader::new(self.rest, 0);
        let value = digits.unsigned().ok();
        let size = self.raw(digits.position())?.len();
        let shortest = value.filter(|value| varint::size(*value) == size);
        shortest.ok_or_else(|| self.invalid("number"))
    }

    fn keep(&self, taken: &[u8]) -> Bytes {
        match self.shared {
            Some(all) => all.slice_ref(taken),
            None => Bytes::copy_from_slice(taken),
        }
    }

    const fn error(&self, fault: DecodeFault) -> DecodeError {
        let at = self.position();
        DecodeError { at, fault }
    }
}
