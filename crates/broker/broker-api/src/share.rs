//! The byte limit of a read, which shrinks under load.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use memory::Pool;
use model::limits::{FETCH_BYTES_MAX, HTTP_ANSWER_SHARE_MIN};

/// The bytes that are divided among all concurrent reads.
const READ_AT_ONCE_BYTES: usize = 4 * FETCH_BYTES_MAX;
const CROWDED_BELOW_BYTES: usize = FETCH_BYTES_MAX / 4;

/// A byte limit per read, up to [`FETCH_BYTES_MAX`], shared by all clones. It is evaluated on every scan, so it can
/// change while a reader waits.
#[derive(Debug, Clone)]
pub struct ReadAllowance(Arc<AllowanceUsage>);

#[derive(Debug)]
struct AllowanceUsage {
    bytes: usize,
    /// The memory pool for responses. The limit shrinks while many responses wait for slow clients.
    answers: Option<Pool>,
    readers: AtomicUsize,
}

#[derive(Debug)]
pub struct ReadAllowanceGuard(Arc<AllowanceUsage>);

impl Drop for ReadAllowanceGuard {
    fn drop(&mut self) {
        self.0.readers.fetch_sub(1, Ordering::Relaxed);
    }
}

impl ReadAllowance {
    pub fn new(bytes: usize) -> Self {
        Self(Arc::new(AllowanceUsage {
            bytes: bytes.min(FETCH_BYTES_MAX),
            answers: None,
            readers: AtomicUsize::new(0),
        }))
    }

    pub fn of(answers: Pool) -> Self {
        Self(Arc::new(AllowanceUsage {
            bytes: FETCH_BYTES_MAX,
            answers: Some(answers),
            readers: AtomicUsize::new(0),
        }))
    }

    /// Returns the current limit, which shrinks with the number of concurrent reads.
    pub fn bytes(&self) -> usize {
        self.0.bytes.min(self.fair().max(HTTP_ANSWER_SHARE_MIN))
    }

    /// Returns true if there are so many concurrent readers that each one's limit fits only a few large batches.
    pub fn is_crowded(&self) -> bool {
        self.fair() < CROWDED_BELOW_BYTES
    }

    fn fair(&self) -> usize {
        let readers = self.0.readers.load(Ordering::Relaxed).max(1);
        let mut fair = READ_AT_ONCE_BYTES / readers;
        if let Some(answers) = &self.0.answers {
            fair = fair.min(answers.bytes_max() / (answers.keepers() + readers));
            fair = fair.min(answers.prompt_bytes());
        }
        fair
    }

    /// Registers a read that is running or waiting for the disk. The read counts until the guard is dropped.
    pub fn reading(&self) -> ReadAllowanceGuard {
        self.0.readers.fetch_add(1, Ordering::Relaxed);
        ReadAllowanceGuard(Arc::clone(&self.0))
    }
}

impl Default for ReadAllowance {
    fn default() -> Self {
        Self::new(FETCH_BYTES_MAX)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn concurrent_reads_share_the_limit() {
        let share = ReadAllowance::default();
        let readers: Vec<ReadAllowanceGuard> = (0..8).map(|_| share.reading()).collect();
        assert_eq!(share.bytes(), FETCH_BYTES_MAX / 2);
        drop(readers);
        assert_eq!(share.bytes(), FETCH_BYTES_MAX);
        assert_eq!(ReadAllowance::new(7).bytes(), 7);
    }

    #[test]
    fn pending_responses_shrink_the_limit() {
        let answers = Pool::new(4 * FETCH_BYTES_MAX);
        let share = ReadAllowance::of(answers.clone());
        assert_eq!(share.bytes(), FETCH_BYTES_MAX);
        let keep = |_| answers.keep_now((), FETCH_BYTES_MAX / 2, Duration::ZERO);
        let kept: Vec<_> = (0..7).map(keep).collect();
        assert_eq!(share.bytes(), FETCH_BYTES_MAX / 2);
        let readers = [share.reading(), share.reading(), share.reading()];
        assert_eq!(share.bytes(), 4 * FETCH_BYTES_MAX / 10);
        drop((kept, readers));
        assert_eq!(share.bytes(), FETCH_BYTES_MAX);
    }
}
