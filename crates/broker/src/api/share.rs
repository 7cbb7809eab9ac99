//! How much a reader takes at once.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use memory::Pool;
use model::limits::{FETCH_BYTES_MAX, HTTP_ANSWER_SHARE_MIN};

/// About the total size of all reads in progress.
const READ_AT_ONCE_BYTES: usize = 4 * FETCH_BYTES_MAX;

/// A number of bytes, up to [`FETCH_BYTES_MAX`], that all clones share. It is looked at when something is read, so it can
/// change while readers wait.
#[derive(Debug, Clone)]
pub struct Share(Arc<Sizes>);

#[derive(Debug)]
struct Sizes {
    bytes: usize,
    /// Where the answers are kept. Each gets less while many clients have yet to take theirs.
    answers: Option<Pool>,
    /// How many read now.
    readers: AtomicUsize,
}

/// A read in progress, until this is dropped.
#[derive(Debug)]
pub(crate) struct Reading(Arc<Sizes>);

impl Drop for Reading {
    fn drop(&mut self) {
        self.0.readers.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Share {
    /// A share of this size.
    #[must_use]
    pub fn new(bytes: usize) -> Self {
        Self(Arc::new(Sizes {
            bytes: bytes.min(FETCH_BYTES_MAX),
            answers: None,
            readers: AtomicUsize::new(0),
        }))
    }

    /// A fair part of this memory.
    #[must_use]
    pub fn of(answers: Pool) -> Self {
        Self(Arc::new(Sizes {
            bytes: FETCH_BYTES_MAX,
            answers: Some(answers),
            readers: AtomicUsize::new(0),
        }))
    }

    /// Its size now: less while many read at the same moment.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let readers = self.0.readers.load(Ordering::Relaxed).max(1);
        let mut fair = READ_AT_ONCE_BYTES / readers;
        if let Some(answers) = &self.0.answers {
            fair = fair.min(answers.bytes_max() / (answers.keepers() + 1));
        }
        self.0.bytes.min(fair.max(HTTP_ANSWER_SHARE_MIN))
    }

    /// Counts as a read in progress.
    pub(crate) fn reading(&self) -> Reading {
        self.0.readers.fetch_add(1, Ordering::Relaxed);
        Reading(Arc::clone(&self.0))
    }
}

impl Default for Share {
    fn default() -> Self {
        Self::new(FETCH_BYTES_MAX)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn those_who_read_together_share() {
        let share = Share::default();
        let readers: Vec<Reading> = (0..8).map(|_| share.reading()).collect();
        assert_eq!(share.bytes(), FETCH_BYTES_MAX / 2);
        drop(readers);
        assert_eq!(share.bytes(), FETCH_BYTES_MAX);
        assert_eq!(Share::new(7).bytes(), 7);
    }

    #[test]
    fn many_answers_have_a_small_share_each() {
        let answers = Pool::new(4 * FETCH_BYTES_MAX);
        let share = Share::of(answers.clone());
        assert_eq!(share.bytes(), FETCH_BYTES_MAX);
        let keep = |_| answers.keep_now((), FETCH_BYTES_MAX / 2, Duration::ZERO);
        let kept: Vec<_> = (0..7).map(keep).collect();
        assert_eq!(share.bytes(), FETCH_BYTES_MAX / 2);
        drop(kept);
        assert_eq!(share.bytes(), FETCH_BYTES_MAX);
    }
}
