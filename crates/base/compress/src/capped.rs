//! Reads a stream to its end, with a size limit.

use std::io::{self, Read};

use bytes::Bytes;

use crate::output::Output;

const STEP_BYTES: usize = 64 * 1024;

#[derive(Debug)]
pub(crate) enum ReadError {
    TooLarge,
    Failed(io::Error),
}

/// Reads `reader` to its end, and fails if it yields more than `max` bytes. The buffer grows on demand to at most `max
/// + 1` bytes; the extra byte detects the excess.
pub(crate) fn read_to_end(mut reader: impl Read, max: usize) -> Result<Bytes, ReadError> {
    let mut out = Output::new(max.saturating_add(1));
    while out.left() > 0 {
        match reader.read(out.room(STEP_BYTES - out.len() % STEP_BYTES)) {
            Ok(0) => return Ok(out.into_bytes()),
            Ok(count) => out.advance(count),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(ReadError::Failed(error)),
        }
    }
    Err(ReadError::TooLarge)
}
