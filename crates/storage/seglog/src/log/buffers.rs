//! Reuses the buffers of large reads. A new buffer must be zeroed, which costs about as much as the read itself.

use bytes::Bytes;
use parking_lot::Mutex;

const REUSED_FROM_BYTES: usize = 64 * 1024;
const IDLE_BYTES_MAX: usize = 12 << 20;

/// The buffers that are available for reuse, oldest first.
static IDLE: Mutex<Vec<Vec<u8>>> = Mutex::new(Vec::new());

/// A buffer for one read. If it was reused, it still holds the bytes of an earlier read.
pub(super) struct ReadBuffer {
    memory: Vec<u8>,
    length: usize,
}

impl ReadBuffer {
    pub(super) fn new(length: usize) -> Self {
        let reused = (length >= REUSED_FROM_BYTES).then(|| {
            // Callers account only for the requested length, so a reused buffer must not be much larger than that.
            let fits = |it: &Vec<u8>| (length..=length + length / 4).contains(&it.len());
            let mut idle = IDLE.lock();
            idle.iter().rposition(fits).map(|at| idle.remove(at))
        });
        let memory = reused.flatten().unwrap_or_else(|| vec![0; length]);
        Self { memory, length }
    }

    pub(super) fn as_mut(&mut self) -> &mut [u8] {
        self.memory.get_mut(..self.length).unwrap_or_default()
    }

    /// Converts the buffer to `Bytes`. It becomes available for reuse once the last slice of the result is dropped.
    pub(super) fn freeze(self) -> Bytes {
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for ReadBuffer {
    fn as_ref(&self) -> &[u8] {
        self.memory.get(..self.length).unwrap_or_default()
    }
}

impl Drop for ReadBuffer {
    fn drop(&mut self) {
        if (REUSED_FROM_BYTES..=IDLE_BYTES_MAX).contains(&self.memory.len()) {
            let mut idle = IDLE.lock();
            idle.push(std::mem::take(&mut self.memory));
            while idle.iter().map(Vec::len).sum::<usize>() > IDLE_BYTES_MAX {
                idle.remove(0);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_is_reused_only_after_its_last_slice_is_dropped() {
        // No other test reads this much at once.
        const LENGTH: usize = 3_000_001;
        let mut first = ReadBuffer::new(LENGTH);
        first.as_mut().fill(7);
        let slice = first.freeze().slice(..10);
        let other = ReadBuffer::new(LENGTH);
        assert_eq!(other.as_ref()[0], 0);
        drop(slice);
        let reused = ReadBuffer::new(LENGTH - 1);
        assert_eq!((reused.as_ref()[0], reused.as_ref().len()), (7, LENGTH - 1));
    }
}
