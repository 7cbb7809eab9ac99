//! What every handler can reach.

use std::fmt;
use std::num::NonZero;
use std::sync::Arc;
use std::thread::available_parallelism;
use std::time::Duration;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{Extensions, header};
use broker::{Caller, Client, Share};
use memory::{Full, Hold, Kept, Pool};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

use crate::ServerOptions;
use crate::error::{Code, Refusal};
use crate::hosts::Hosts;
use crate::metrics::Metrics;
use crate::readers::Readers;

/// How long an answer that can be read again has its memory at least.
const ANSWER_TENURE: Duration = Duration::from_millis(100);
/// Large answers that may wait for memory at once; others are refused.
const LARGE_ANSWERS_WAITING_MAX: usize = 4;
/// Less than this is not counted of an answer: the number of connections bounds it.
pub(crate) const UNCOUNTED_BYTES: usize = 64 * 1024;

/// The door as one request sees it. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Door(Arc<Shared>, Arc<Client>);

struct Shared {
    options: ServerOptions,
    metrics: Metrics,
    /// About how much a reader takes at once.
    share: Share,
    hosts: Hosts,
    readers: Readers,
    /// For large answers that are made and wait for memory.
    large_answers: Semaphore,
    /// For checks of compressed batches, each of which may take much memory: one for each processor.
    checks: Arc<Semaphore>,
    /// True once the door is closing: whoever waits gives up.
    closing: watch::Receiver<bool>,
}

impl Door {
    pub(crate) fn new(
        client: Client,
        options: ServerOptions,
        closing: watch::Receiver<bool>,
    ) -> Self {
        let metrics = Metrics::default();
        let share = Share::of(options.memory.answers.clone());
        Self(
            Arc::new(Shared {
                hosts: Hosts::new(&options.hosts),
                readers: Readers::new(options.connections_max),
                options,
                metrics,
                share,
                large_answers: Semaphore::new(LARGE_ANSWERS_WAITING_MAX),
                checks: Arc::new(Semaphore::new(
                    available_parallelism().map_or(1, NonZero::get),
                )),
                closing,
            }),
            Arc::new(client),
        )
    }

    /// The door for a request from this address.
    pub(crate) fn for_request(&self, address: std::net::SocketAddr, request: &Parts) -> Self {
        let agent = request.headers.get(header::USER_AGENT);
        let caller = Caller {
            address: Some(address),
            agent: agent.and_then(|it| it.to_str().ok()).map(Arc::from),
            ..Caller::default()
        };
        Self(Arc::clone(&self.0), Arc::new(self.1.for_caller(caller)))
    }

    /// The door that was attached to a request.
    pub(crate) fn of(request: &Extensions) -> Result<Self, Refusal> {
        let door = request.get().cloned();
        door.ok_or_else(|| Refusal::new(Code::Internal, "the request has no caller"))
    }

    /// The broker, with the rights of the request's caller.
    pub(crate) fn client(&self) -> &Client {
        &self.1
    }

    pub(crate) fn options(&self) -> &ServerOptions {
        &self.0.options
    }

    pub(crate) fn metrics(&self) -> &Metrics {
        &self.0.metrics
    }

    /// Memory for requests.
    pub(crate) fn requests(&self) -> &Pool {
        &self.0.options.memory.requests
    }

    /// Memory for answers that clients have not taken yet.
    pub(crate) fn answers(&self) -> &Pool {
        &self.0.options.memory.answers
    }

    /// Waits for memory for a request.
    ///
    /// # Errors
    /// When there is none in time: the client may come again.
    pub(crate) async fn reserve(&self, bytes: usize) -> Result<Hold, Refusal> {
        let patience = self.options().room_timeout;
        let taken = self.requests().take_within(bytes, patience).await;
        taken.map_err(|Full| self.busy())
    }

    /// Makes it at least this large: what was read takes more bytes than it came in.
    pub(crate) async fn grow(&self, hold: &mut Hold, bytes: usize) -> Result<(), Refusal> {
        let missing = bytes.saturating_sub(hold.bytes());
        if missing > 0 {
            hold.add(self.reserve(missing).await?);
        }
        Ok(())
    }

    /// Why a request finds no memory.
    pub(crate) fn busy(&self) -> Refusal {
        let message = format!(
            "requests take at most {} bytes of the node's memory, and others have them; try again",
            self.requests().bytes_max()
        );
        Refusal::new(Code::Busy, message)
    }

    /// Keeps what was read for an answer, and can be read again, until the client has taken it or others need the memory.
    pub(crate) fn keep<T: Send + 'static>(&self, value: T, bytes: usize) -> Kept<T> {
        match bytes {
            ..=UNCOUNTED_BYTES => Kept::small(value),
            _ => self.answers().keep_now(value, bytes, ANSWER_TENURE),
        }
    }

    /// The same with memory that was taken before.
    pub(crate) fn keep_in<T: Send + 'static>(&self, memory: Hold, value: T) -> Kept<T> {
        match memory.bytes() {
            0 => Kept::small(value),
            _ => self.answers().keep(value, memory, ANSWER_TENURE),
        }
    }

    /// Memory for an answer, if there is some now.
    pub(crate) fn answer_memory_now(&self, bytes: usize) -> Option<Hold> {
        match bytes {
            ..=UNCOUNTED_BYTES => Some(Hold::default()),
            _ => self.answers().take_now(bytes),
        }
    }

    /// Waits for it. The caller must hold no other that cannot be taken back.
    pub(crate) async fn answer_memory(&self, bytes: usize) -> Hold {
        match bytes {
            ..=UNCOUNTED_BYTES => Hold::default(),
            _ => self.answers().take(bytes).await,
        }
    }

    /// About how much a reader takes at once: less while many clients have yet to take their answers.
    pub(crate) fn share(&self) -> &Share {
        &self.0.share
    }

    /// The names that the node may be called by.
    pub(crate) fn hosts(&self) -> &Hosts {
        &self.0.hosts
    }

    /// Places for clients that wait for records.
    pub(crate) fn readers(&self) -> &Readers {
        &self.0.readers
    }

    /// Turns for large answers that are made and wait for memory.
    pub(crate) fn large_answers(&self) -> &Semaphore {
        &self.0.large_answers
    }

    /// Waits for the turn to check a compressed batch.
    pub(crate) async fn turn_to_check(&self) -> Option<OwnedSemaphorePermit> {
        // Never closed, so there is always one in the end.
        Arc::clone(&self.0.checks).acquire_owned().await.ok()
    }

    /// Returns once the door is closing.
    pub(crate) async fn closing(&self) {
        let mut closing = self.0.closing.clone();
        // An error means that the server itself is gone, which is the same.
        let _ = closing.wait_for(|closing| *closing).await;
    }

    /// What `wait` gives, or a refusal when the door closes first.
    pub(crate) async fn unless_closing<T>(
        &self,
        wait: impl Future<Output = T>,
    ) -> Result<T, Refusal> {
        tokio::select! {
            biased;
            result = wait => Ok(result),
            () = self.closing() => {
                Err(Refusal::new(Code::ShuttingDown, "the node is shutting down; ask another one, or try again"))
            }
        }
    }
}

impl FromRequestParts<()> for Door {
    type Rejection = Refusal;

    async fn from_request_parts(parts: &mut Parts, (): &()) -> Result<Self, Refusal> {
        Self::of(&parts.extensions)
    }
}

impl fmt::Debug for Door {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Door")
            .field("options", &self.0.options)
            .finish_non_exhaustive()
    }
}
