//! Splits a byte stream into frames.

use anyhow::Result;

/// The incomplete frame at the end of a byte stream. Complete frames are parsed in place.
#[derive(Debug, Default)]
pub(crate) struct Reassembly(Vec<u8>);

impl Reassembly {
    /// Calls `parse` for each frame. It returns the length of the first frame, or `None` if that is incomplete.
    pub(crate) fn feed(
        &mut self,
        bytes: &[u8],
        mut parse: impl FnMut(&[u8]) -> Result<Option<usize>>,
    ) -> Result<()> {
        let mut joined = std::mem::take(&mut self.0);
        let mut rest = bytes;
        if !joined.is_empty() {
            joined.extend_from_slice(bytes);
            rest = &joined;
        }
        while !rest.is_empty()
            && let Some(length) = parse(rest)?
        {
            rest = rest.split_at(length).1;
        }
        self.0.extend_from_slice(rest);
        Ok(())
    }
}
