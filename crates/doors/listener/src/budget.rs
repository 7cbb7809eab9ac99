//! Memory for requests and answers. When it runs short, the slowest clients give way.

use std::io;
use std::num::NonZero;
use std::sync::Arc;
use std::thread::available_parallelism;
use std::time::Duration;

use bytes::Bytes;

use memory::{Full, Hold, Kept, Memory, Upload};
use tokio::sync::Semaphore;
use tokio::task::JoinError;

use crate::{LimitError, Limits, Listener};

/// An answer up to this size is not counted: the number of connections bounds those.
pub const UNCOUNTED_BYTES: usize = 64 * 1024;
/// A large answer goes to its connection in pieces of this size.
pub const PIECE_BYTES: usize = 16 * 1024;
/// How long an answer that can be read again keeps its memory at least.
const ANSWER_TENURE: Duration = Duration::from_millis(100);
/// How many finished answers may wait for memory, and how long. They occupy it already, so few may.
const ANSWERS_WAITING_MAX: usize = 4;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// The memory that the clients of a listener share.
#[derive(Debug)]
pub struct Budget {
    listener: Listener,
    memory: Memory,
    answers_waiting: Semaphore,
    /// One for each processor.
    decompressions: Arc<Semaphore>,
}

impl Budget {
    /// A budget within the listener's limits.
    pub fn new(listener: &Listener) -> Self {
        let processors = available_parallelism().map_or(1, NonZero::get);
        Self {
            listener: listener.clone(),
            memory: Memory::new(listener.limits().memory),
            answers_waiting: Semaphore::new(ANSWERS_WAITING_MAX),
            decompressions: Arc::new(Semaphore::new(processors)),
        }
    }

    /// Its pools.
    pub const fn memory(&self) -> &Memory {
        &self.memory
    }

    /// Waits for memory for a request, within the memory timeout.
    pub async fn reserve(&self, bytes: usize) -> Result<Hold, LimitError> {
        let timeout = self.limits().memory_timeout;
        let taken = self.memory.requests.take_within(bytes, timeout).await;
        taken.map_err(|Full| self.exhausted())
    }

    /// Makes a reservation at least this large: a parsed request can be larger than its text.
    pub async fn grow(&self, hold: &mut Hold, bytes: usize) -> Result<(), LimitError> {
        if bytes > hold.bytes() {
            hold.add(self.reserve(bytes - hold.bytes()).await?);
        }
        Ok(())
    }

    /// Memory for a request that arrives in pieces.
    pub fn upload(&self) -> Upload {
        self.memory.requests.upload(self.limits().slow_timeout)
    }

    /// Runs a decompression off the async workers, and few at a time: a small input can take 64 MiB.
    pub async fn decompress<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, JoinError> {
        let permit = Arc::clone(&self.decompressions).acquire_owned().await;
        let limited = move || {
            let _permit = permit;
            work()
        };
        tokio::task::spawn_blocking(limited).await
    }

    /// Keeps an answer that can be read again, until the client has taken it or others need the memory.
    pub fn keep<T: Send + 'static>(&self, value: T, bytes: usize) -> Kept<T> {
        match bytes {
            ..=UNCOUNTED_BYTES => Kept::small(value),
            _ => self.memory.answers.keep_now(value, bytes, ANSWER_TENURE),
        }
    }

    /// The same with memory that was taken before.
    pub fn keep_in<T: Send + 'static>(&self, memory: Hold, value: T) -> Kept<T> {
        match memory.bytes() {
            0 => Kept::small(value),
            _ => self.memory.answers.keep(value, memory, ANSWER_TENURE),
        }
    }

    /// Memory for an answer, if there is some now.
    pub fn answer_memory_now(&self, bytes: usize) -> Option<Hold> {
        match bytes {
            ..=UNCOUNTED_BYTES => Some(Hold::default()),
            _ => self.memory.answers.take_now(bytes),
        }
    }

    /// Waits for it. The caller must hold no other that cannot be taken back.
    pub async fn answer_memory(&self, bytes: usize) -> Hold {
        match bytes {
            ..=UNCOUNTED_BYTES => Hold::default(),
            _ => self.memory.answers.take(bytes).await,
        }
    }

    /// A body for a large answer that cannot be read again, such as a list. A client that takes it slowly while others need
    /// the memory is disconnected.
    pub async fn counted(
        &self,
        answer: Bytes,
    ) -> Result<impl Iterator<Item = io::Result<Bytes>> + use<>, LimitError> {
        let (pool, length) = (&self.memory.answers, answer.len());
        let mut memory = pool.take_now(length);
        if memory.is_none()
            && let Ok(_waiting) = self.answers_waiting.try_acquire()
        {
            memory = pool.take_within(length, ANSWER_TIMEOUT).await.ok();
        }
        Ok(self.pieces(answer, memory.ok_or(LimitError::AnswerMemory)?))
    }

    /// The same in pieces, for an answer whose content was counted until now. It is never refused.
    pub fn counted_anyway(&self, answer: Bytes) -> impl Iterator<Item = io::Result<Bytes>> + use<> {
        let memory = self.memory.answers.take_anyway(answer.len());
        self.pieces(answer, memory)
    }

    /// Its limits.
    pub fn limits(&self) -> &Limits {
        self.listener.limits()
    }

    fn pieces(
        &self,
        answer: Bytes,
        memory: Hold,
    ) -> impl Iterator<Item = io::Result<Bytes>> + use<> {
        let (pool, length) = (&self.memory.answers, answer.len());
        let kept = pool.keep(answer, memory, self.limits().slow_timeout);
        let listener = self.listener.clone();
        (0..length).step_by(PIECE_BYTES).map(move |start| {
            let range = start..length.min(start + PIECE_BYTES);
            // A copy: a piece that waits for its client must not keep the whole.
            let piece = kept.with(|whole| Bytes::copy_from_slice(&whole.slice(range)));
            piece.ok_or_else(|| {
                tracing::info!("a client takes a large answer too slowly and is disconnected");
                listener.count_cut_off();
                io::Error::from(io::ErrorKind::TimedOut)
            })
        })
    }

    /// Returns the error for a request that got no memory in time.
    pub fn exhausted(&self) -> LimitError {
        LimitError::RequestMemory(self.memory.requests.bytes_max())
    }
}
