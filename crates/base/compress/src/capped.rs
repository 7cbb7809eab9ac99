//! Reads to the end, but no further than a cap.

use std::io::{self, Read};

use bytes::Bytes;

use crate::output::Output;

/// Room is made in steps of this size.
const STEP_BYTES: usize = 64 * 1024;

/// Why a reader was not read to its end.
#[derive(Debug)]
pub(crate) enum ReadError {
    /// It holds more than the cap.
    TooLarge,
    /// It failed.
    Failed(io::Error),
}

/// All that `reader` gives, if it is at most `max` bytes. The buffer grows with what has come, and
/// never past the cap by more than one byte, which shows that there is too much.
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
