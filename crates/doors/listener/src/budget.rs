//! The memory budget for requests and responses. When it runs short, memory is reclaimed from the slowest clients.

mod users;

use std::io;
use std::num::NonZero;
use std::sync::Arc;
use std::thread::available_parallelism;
use std::time::Duration;

use bytes::Bytes;

use memory::{Evictable, MemoryPools, PoolFull, Reservation, UploadReservation};
use tokio::sync::Semaphore;
use tokio::task::JoinError;

pub use self::users::UserBudgets;
use crate::turns::ResponseScheduler;
use crate::{LimitError, Limits, Listener};

/// Responses up to this size are not counted against the budget, because the connection limit already bounds their
/// total size.
pub const UNCOUNTED_BYTES: usize = 64 * 1024;
/// Size of the chunks in which a large response is written.
pub const PIECE_BYTES: usize = 16 * 1024;
/// The number of bytes that a response sends before it yields to other tasks, however fast its client is.
const TURN_BYTES: usize = 64 * 1024;
/// The minimum time for which a response that can be reread from the log keeps its memory before it may be evicted.
const EVICTION_DELAY: Duration = Duration::from_millis(100);
/// Limits on how many of a user's responses may wait for a memory reservation after they have been built, and for how
/// long. Such responses already occupy memory, so both limits are small.
const RESPONSES_WAITING_MAX: usize = 4;
const RESPONSE_WAIT_TIMEOUT: Duration = Duration::from_secs(1);

/// One user's access to the node's memory. See [`memory::Pool`] for how users share it.
#[derive(Debug)]
pub struct Budget {
    node: Arc<NodeResources>,
    memory: MemoryPools,
    responses_waiting: Semaphore,
    /// Limits this user's concurrent decompressions. It has as many permits as the node-wide semaphore. So this user
    /// cannot build up a long queue there, and another user waits behind at most one of its decompressions per CPU.
    decompressions: Semaphore,
}

#[derive(Debug)]
struct NodeResources {
    listener: Listener,
    processors: usize,
    /// Limits the number of finished responses that wait for a memory reservation, across all users. It has twice as
    /// many permits as one user may take.
    responses_waiting: Semaphore,
    /// Limits the concurrent decompressions of all users to one per CPU.
    decompressions: Arc<Semaphore>,
    turns: ResponseScheduler,
}

impl Budget {
    /// Creates the node's memory pools, and returns the budget that all clients share in a cluster without users.
    pub fn new(listener: &Listener) -> Self {
        let processors = available_parallelism().map_or(1, NonZero::get);
        let node = NodeResources {
            listener: listener.clone(),
            processors,
            responses_waiting: Semaphore::new(2 * RESPONSES_WAITING_MAX),
            decompressions: Arc::new(Semaphore::new(processors)),
            turns: ResponseScheduler::default(),
        };
        Self::of(Arc::new(node), MemoryPools::new(listener.limits().memory))
    }

    /// Returns a budget for a new user, which draws on the same memory pools as this one.
    pub fn for_user(&self) -> Arc<Self> {
        let memory = MemoryPools {
            requests: self.memory.requests.for_user(),
            answers: self.memory.answers.for_user(),
            ..self.memory
        };
        Arc::new(Self::of(Arc::clone(&self.node), memory))
    }

    pub const fn memory(&self) -> &MemoryPools {
        &self.memory
    }

    /// Lets other responses run once `sent`, the bytes sent since the last yield, has reached `TURN_BYTES`. Then resets
    /// `sent`. Cancel safe.
    pub async fn take_turns(&self, sent: &mut usize) {
        if *sent >= TURN_BYTES {
            Box::pin(self.node.turns.next()).await;
            *sent = 0;
        }
    }

    /// Reserves memory for a request, waiting up to the memory timeout.
    pub async fn reserve(&self, bytes: usize) -> Result<Reservation, LimitError> {
        let timeout = self.limits().memory_timeout;
        let taken = self.memory.requests.take_within(bytes, timeout).await;
        taken.map_err(|PoolFull| self.exhausted())
    }

    /// Grows a reservation to at least `bytes`. This is needed because a parsed request can be larger than its text.
    pub async fn grow(&self, hold: &mut Reservation, bytes: usize) -> Result<(), LimitError> {
        if bytes > hold.bytes() {
            hold.add(self.reserve(bytes - hold.bytes()).await?);
        }
        Ok(())
    }

    /// Starts an empty reservation for a request that arrives in chunks.
    pub fn upload(&self) -> UploadReservation {
        self.memory.requests.upload(self.limits().slow_timeout)
    }

    /// Runs a decompression on a blocking thread. Concurrency is limited, because a small input can expand to 64 MiB.
    pub async fn decompress<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, JoinError> {
        let _own = self.decompressions.acquire().await;
        let permit = Arc::clone(&self.node.decompressions).acquire_owned().await;
        let limited = move || {
            let _permit = permit;
            work()
        };
        tokio::task::spawn_blocking(system::panics::inherit(limited)).await
    }

    /// Caches response data that can be read again from the log. It is evicted when other clients need the memory.
    pub fn keep<T: Send + 'static>(&self, value: T, bytes: usize) -> Evictable<T> {
        match bytes {
            ..=UNCOUNTED_BYTES => Evictable::small(value),
            _ => self.memory.answers.keep_now(value, bytes, EVICTION_DELAY),
        }
    }

    /// Works like [`Self::keep`], with memory that the caller has already reserved.
    pub fn keep_in<T: Send + 'static>(&self, memory: Reservation, value: T) -> Evictable<T> {
        match memory.bytes() {
            0 => Evictable::small(value),
            _ => self.memory.answers.keep(value, memory, EVICTION_DELAY),
        }
    }

    /// Reserves memory for a response, or returns `None` if that would require waiting.
    pub fn response_memory_now(&self, bytes: usize) -> Option<Reservation> {
        match bytes {
            ..=UNCOUNTED_BYTES => Some(Reservation::default()),
            _ => self.memory.answers.take_now(bytes),
        }
    }

    /// Waits for memory for a response. To avoid deadlock, all response memory that the caller holds must be evictable.
    pub async fn response_memory(&self, bytes: usize) -> Reservation {
        match bytes {
            ..=UNCOUNTED_BYTES => Reservation::default(),
            _ => self.memory.answers.take(bytes).await,
        }
    }

    /// Counts a large response against the budget, and splits it into chunks.
    ///
    /// This is for responses that cannot be read again from the log, such as a topic list. The chunks end with an error
    /// if the client reads slowly while other clients need the memory.
    pub async fn counted(
        &self,
        response: Bytes,
    ) -> Result<impl Iterator<Item = io::Result<Bytes>> + use<>, LimitError> {
        let memory = self.finished_response_memory(response.len()).await?;
        Ok(self.pieces(response, memory))
    }

    /// Like [`Self::counted`], for a caller that writes the response itself. The caller must report an eviction with
    /// [`Self::cut_off`].
    pub async fn count<T: Send + 'static>(
        &self,
        response: T,
        bytes: usize,
    ) -> Result<Evictable<T>, LimitError> {
        if bytes <= UNCOUNTED_BYTES {
            return Ok(Evictable::small(response));
        }
        let memory = self.finished_response_memory(bytes).await?;
        let tenure = self.limits().slow_timeout;
        Ok(self.memory.answers.keep(response, memory, tenure))
    }

    /// Logs and counts a client whose response was evicted, and returns the error that ends its connection.
    pub fn cut_off(&self) -> io::Error {
        cut_off(&self.node.listener)
    }

    /// Like [`Self::counted`], but exceeds the budget instead of failing. Use it for responses that were built from
    /// memory that was already reserved.
    pub fn counted_anyway(
        &self,
        response: Bytes,
    ) -> impl Iterator<Item = io::Result<Bytes>> + use<> {
        let memory = self.memory.answers.take_anyway(response.len());
        self.pieces(response, memory)
    }

    pub fn limits(&self) -> &Limits {
        self.node.listener.limits()
    }

    fn of(node: Arc<NodeResources>, memory: MemoryPools) -> Self {
        Self {
            responses_waiting: Semaphore::new(RESPONSES_WAITING_MAX),
            decompressions: Semaphore::new(node.processors),
            node,
            memory,
        }
    }

    async fn finished_response_memory(&self, bytes: usize) -> Result<Reservation, LimitError> {
        let pool = &self.memory.answers;
        let mut memory = pool.take_now(bytes);
        if memory.is_none()
            && let Ok(_own) = self.responses_waiting.try_acquire()
            && let Ok(_waiting) = self.node.responses_waiting.try_acquire()
        {
            memory = pool.take_within(bytes, RESPONSE_WAIT_TIMEOUT).await.ok();
        }
        memory.ok_or(LimitError::AnswerMemory)
    }

    fn pieces(
        &self,
        response: Bytes,
        memory: Reservation,
    ) -> impl Iterator<Item = io::Result<Bytes>> + use<> {
        let pool = &self.memory.answers;
        let length = response.len();
        let kept = pool.keep(response, memory, self.limits().slow_timeout);
        let listener = self.node.listener.clone();
        (0..length).step_by(PIECE_BYTES).map(move |start| {
            let range = start..length.min(start + PIECE_BYTES);
            // Copy, so that a chunk waiting in the socket buffer does not keep the whole response alive.
            let piece = kept.with(|whole| Bytes::copy_from_slice(&whole.slice(range)));
            piece.ok_or_else(|| cut_off(&listener))
        })
    }

    pub fn exhausted(&self) -> LimitError {
        LimitError::RequestMemory(self.memory.requests.bytes_max())
    }
}

fn cut_off(listener: &Listener) -> io::Error {
    tracing::info!(
        "disconnecting a client that reads a large response too slowly while memory is short"
    );
    listener.count_cut_off();
    io::Error::from(io::ErrorKind::TimedOut)
}
