//! Receives the requests of a connection, within its timeouts and the memory budget, and starts them.

use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::pin::pin;
use std::sync::Arc;

use listener::{Budget, LINGER, LimitError, Stream};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader, ReadHalf};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::InFlightMessage;
use crate::KafkaDoor;
use crate::apis::{self, Job};
use crate::codec::{Frame, HeaderPrefix};
use crate::error::CloseReason;
use crate::limits::{IDLE_TIMEOUT, REQUESTS_IN_FLIGHT_MAX, TOKEN_MESSAGE_BYTES_MAX};
use crate::session::Session;

/// The size of the read buffer. A small request arrives with one system call, and a larger one bypasses the buffer.
const BUFFER_BYTES: usize = 4096;
/// The most memory that is allocated for a frame based only on its declared length, before its bytes have arrived.
const FIRST_ALLOCATION_BYTES_MAX: usize = 16 << 10;
/// The higher allocation limit for a frame that holds one of the door's preallocation permits. Such a frame does not
/// have to be copied as its bytes arrive.
const PREALLOCATION_BYTES_MAX: usize = 2 << 20;
/// The first four bytes of HTTP requests. As a length, each is far above the limit.
const HTTP_METHODS: [&[u8; 4]; 6] = [b"GET ", b"POST", b"PUT ", b"PATC", b"DELE", b"HEAD"];

pub(super) struct Receiver<'a> {
    kafka: &'a KafkaDoor,
    session: &'a Arc<Session>,
    reader: BufReader<ReadHalf<Stream>>,
    started: UnboundedSender<InFlightMessage<Job>>,
    /// The permits for requests in flight. A request holds one permit until its response is sent. A request that must
    /// run alone holds all permits.
    turns: Arc<Semaphore>,
    /// True if the latest request must run alone, as every request other than Produce does.
    is_exclusive: bool,
}

impl<'a> Receiver<'a> {
    pub(super) fn new(
        kafka: &'a KafkaDoor,
        session: &'a Arc<Session>,
        reader: ReadHalf<Stream>,
        started: UnboundedSender<InFlightMessage<Job>>,
    ) -> Self {
        Self {
            kafka,
            session,
            reader: BufReader::with_capacity(BUFFER_BYTES, reader),
            started,
            turns: Arc::new(Semaphore::new(REQUESTS_IN_FLIGHT_MAX as usize)),
            is_exclusive: false,
        }
    }

    /// Starts requests until the connection ends, and then waits for those in flight.
    pub(super) async fn run(mut self) -> Result<(), CloseReason> {
        let ended = self.start_all().await;
        let _ = self.session.input_ended.set(());

        // Give appends the full drain timeout, so that they complete even if the client has disconnected. A long poll
        // or a join is not worth waiting for that long.
        let grace = if self.is_exclusive && !self.kafka.door.listener().is_closing() {
            LINGER
        } else {
            self.kafka.door.limits().drain_timeout
        };
        let _ = timeout(grace, take(&self.turns, REQUESTS_IN_FLIGHT_MAX)).await;
        ended
    }

    async fn start_all(&mut self) -> Result<(), CloseReason> {
        while self.has_next_request().await? {
            // Take the permit before reading the frame. The frame then stays in the socket while it waits, and a login
            // in progress takes effect before the frame is read.
            let mut turn = take(&self.turns, 1).await?;
            if let Some(rate) = self.session.exceeded_rate(self.reader.buffer()) {
                let throttled = self.kafka.door.unless_closing(self.session.wait_for(rate));
                Box::pin(throttled).await?;
            }

            let budget = self.session.budget();
            let frame = self.read_frame(&budget).await?;
            let prefix = if self.session.expects_raw_sasl() {
                None
            } else {
                Some(HeaderPrefix::parse(&frame.bytes)?)
            };

            // A request that must run alone takes all permits, so it waits for the requests in flight.
            self.is_exclusive = prefix.is_none_or(|prefix| !apis::overlaps(prefix.key));
            if self.is_exclusive {
                turn.merge(take(&self.turns, REQUESTS_IN_FLIGHT_MAX - 1).await?);
            }

            let value = match prefix {
                Some(prefix) => {
                    apis::start(self.kafka, self.session, &budget, prefix, frame).await?
                }
                None => apis::start_raw_sasl(Arc::clone(self.session), frame),
            };
            let _ = self.started.send(InFlightMessage { value, turn });
        }
        Ok(())
    }

    /// Waits for the first byte of a request. Returns false if the client closes the connection, the idle timeout
    /// expires, or the node shuts down.
    async fn has_next_request(&mut self) -> Result<bool, CloseReason> {
        let idle = async {
            drop(take(&self.turns, REQUESTS_IN_FLIGHT_MAX).await);
            let ended = timeout(IDLE_TIMEOUT, self.session.until_login_ends()).await;
            ended.map_or(Ok(false), Err)
        };
        let listener = self.kafka.door.listener();
        if listener.is_closing() {
            return Ok(false);
        }
        tokio::select! {
            biased;
            () = self.session.cut_off.until_disconnect() => Err(CloseReason::CutOff),
            buffered = self.reader.fill_buf() => Ok(!buffered?.is_empty()),
            () = listener.closing() => Ok(false),
            ended = idle => ended,
        }
    }

    async fn read_frame(&mut self, budget: &Budget) -> Result<Frame, CloseReason> {
        let limits = budget.limits();
        let max = self.session.request_bytes_max();
        let bytes = timeout(limits.header_timeout, self.reader.read_i32())
            .await
            .map_err(|_| LimitError::BodyTimeout)??;
        if HTTP_METHODS.contains(&&bytes.to_be_bytes()) {
            return Err(CloseReason::Http);
        }
        let length = usize::try_from(bytes)
            .ok()
            .filter(|length| *length <= max)
            .ok_or(CloseReason::RequestSize { bytes, max })?;

        let mut frame = Vec::new();
        let mut upload = budget.upload();
        let is_large = length > FIRST_ALLOCATION_BYTES_MAX;
        let permit = is_large.then(|| self.kafka.preallocations.try_acquire());
        let first_bytes = match permit {
            Some(Ok(_)) => PREALLOCATION_BYTES_MAX,
            _ => FIRST_ALLOCATION_BYTES_MAX,
        };

        while frame.len() < length {
            let missing = length - frame.len();
            if frame.len() == frame.capacity() {
                frame.reserve_exact(missing.min(first_bytes.max(frame.len())));
            }

            let read = poll_fn(|cx| {
                let mut rest = (&mut self.reader).take(missing.min(read_bytes_max(budget)) as u64);
                pin!(rest.read_buf(&mut frame)).poll(cx)
            });
            let read = tokio::select! {
                biased;
                read = timeout(limits.body_timeout, read) => read,
                () = upload.is_wanted() => return Err(LimitError::TooSlow.into()),
            };

            match read.map_err(|_| LimitError::BodyTimeout)?? {
                0 => return Err(io::Error::from(ErrorKind::UnexpectedEof).into()),
                // Do not count a login request against the budget, because it must not wait for memory that other
                // unauthenticated clients hold. A login request runs alone on its connection, so the connection limit
                // bounds this memory.
                _ if length <= TOKEN_MESSAGE_BYTES_MAX && self.session.is_login(&frame) => {}
                _ => {
                    let grown = upload
                        .grow(frame.len() - upload.bytes(), limits.memory_timeout)
                        .await;
                    grown.map_err(|_| budget.exhausted())?;
                }
            }
        }

        Ok(Frame {
            bytes: frame.into(),
            memory: upload.finish(),
        })
    }
}

/// Returns the size limit of the next read. Memory for the bytes is reserved only after the read. So the limit is small
/// when memory is short, because the reservation may then have to wait.
fn read_bytes_max(budget: &Budget) -> usize {
    let memory = budget.memory();
    if memory.requests.bytes() < memory.requests.bytes_max() / 4 {
        usize::MAX
    } else {
        memory.plan.unsent
    }
}

async fn take(turns: &Arc<Semaphore>, count: u32) -> Result<OwnedSemaphorePermit, CloseReason> {
    let taken = Arc::clone(turns).acquire_many_owned(count).await;
    taken.map_err(|_| LimitError::Closing.into())
}
