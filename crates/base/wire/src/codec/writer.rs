//! Encoding.

use alloc::vec::Vec;
use core::marker::PhantomData;

use super::{Coded, Format};
use crate::varint;

#[derive(Debug)]
pub struct Writer<F>(Vec<u8>, PhantomData<F>);

impl<F> Default for Writer<F> {
    fn default() -> Self {
        Self(Vec::new(), PhantomData)
    }
}

impl<F: Format> Writer<F> {
    pub fn encode(value: &impl Coded<F>) -> Vec<u8> {
        Self::default().put(value).finish()
    }

    pub fn with_capacity(bytes: usize) -> Self {
        Self(Vec::with_capacity(bytes), PhantomData)
    }

    /// Returns the encoded bytes and leaves the writer empty.
    pub fn finish(&mut self) -> Vec<u8> {
        core::mem::take(&mut self.0)
    }

    pub fn put(&mut self, value: &impl Coded<F>) -> &mut Self {
        value.write(self);
        self
    }

    pub fn u8(&mut self, byte: u8) -> &mut Self {
        self.0.push(byte);
        self
    }

    /// Appends bytes without their length.
    pub fn raw(&mut self, bytes: &[u8]) -> &mut Self {
        self.0.extend_from_slice(bytes);
        self
    }

    pub fn sized(&mut self, bytes: &[u8]) -> &mut Self {
        self.count(bytes.len()).raw(bytes)
    }

    /// Appends a length or a count.
    ///
    /// # Panics
    /// If `count` is 2³² or more. All limits are far below that.
    pub fn count(&mut self, count: usize) -> &mut Self {
        assert!(u32::try_from(count).is_ok(), "a length is over 4 GiB");
        self.put(&(count as u32))
    }

    pub fn list<'a, T: Coded<F> + 'a>(
        &mut self,
        items: impl ExactSizeIterator<Item = &'a T>,
    ) -> &mut Self {
        self.count(items.len()).items(items)
    }

    /// Appends items without their count.
    pub fn items<'a, T: Coded<F> + 'a>(
        &mut self,
        items: impl IntoIterator<Item = &'a T>,
    ) -> &mut Self {
        items.into_iter().fold(self, Self::put)
    }

    pub(super) fn varint(&mut self, value: u64) {
        varint::put(&mut self.0, value);
    }
}
