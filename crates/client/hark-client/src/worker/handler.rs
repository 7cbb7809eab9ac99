//! Runs a handler function for each job of a queue. The handler's result decides how the job is answered.

use std::future::pending;
use std::pin::pin;
use std::slice;
use std::time::Duration;

use futures_util::future::BoxFuture;
use model::limits::TAKE_RECORDS_MAX;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::{Lease, LeasedMessage, Verdict, Worker};
use crate::Error;

/// The long poll duration of a request for messages (a take).
///
/// It bounds the time to stop. A stopping worker waits for the response and releases its messages, because dropping the
/// response would cost each of them a delivery attempt.
const TAKE_WAIT: Duration = Duration::from_secs(2);
/// The longest time that a stopping worker spends on its last request for messages and on releasing them. Without it,
/// the worker could not stop during an outage.
const LAST_TAKE_TIMEOUT: Duration = Duration::from_secs(3);

/// The error of a handler of [`Worker::run`]. `?` converts any error to it.
pub type JobError = Box<dyn std::error::Error + Send + Sync>;

/// The error with which a handler fails its job without further attempts.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Reject(pub String);

type Job = BoxFuture<'static, Result<(), JobError>>;
type Jobs = JoinSet<Result<(), Error>>;

impl Worker {
    /// Sets the number of jobs that [`run`](Self::run) handles at once. The default and minimum is 1.
    pub fn concurrency(mut self, jobs: usize) -> Self {
        self.concurrency = jobs.max(1);
        self
    }

    /// Handles jobs, each in its own task, and renews their leases meanwhile. A job is done if the handler returns `Ok`. It
    /// is retried after an error or a panic, and fails at once with [`Reject`].
    ///
    /// Dropping the future cancels the handlers, and their leases expire.
    pub async fn run<F>(&self, handler: impl FnMut(LeasedMessage) -> F + Send) -> Result<(), Error>
    where
        F: Future<Output = Result<(), JobError>> + Send + 'static,
    {
        self.run_until(pending::<()>(), handler).await
    }

    /// Works like [`run`](Self::run) until `stop` completes, and then waits for the running handlers.
    pub async fn run_until<F>(
        &self,
        stop: impl Future + Send,
        mut handler: impl FnMut(LeasedMessage) -> F + Send,
    ) -> Result<(), Error>
    where
        F: Future<Output = Result<(), JobError>> + Send + 'static,
    {
        let stop = Box::pin(async move {
            stop.await;
        });
        let mut handler = move |job: LeasedMessage| -> Job { Box::pin(handler(job)) };
        self.run_boxed(stop, &mut handler).await
    }

    /// Implements [`run_until`](Self::run_until) without type parameters, so that only this crate compiles the loop.
    fn run_boxed<'a>(
        &'a self,
        stop: BoxFuture<'a, ()>,
        handler: &'a mut (dyn FnMut(LeasedMessage) -> Job + Send),
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let mut jobs = Jobs::new();
            let mut outcome = self.start_jobs(&mut jobs, stop, handler).await;
            while let Some(ended) = jobs.join_next().await {
                let answered = ended.unwrap_or(Err(Error::Stopped));
                outcome = outcome.and(answered);
            }
            outcome
        })
    }

    async fn start_jobs(
        &self,
        jobs: &mut Jobs,
        mut stop: BoxFuture<'_, ()>,
        handler: &mut (dyn FnMut(LeasedMessage) -> Job + Send),
    ) -> Result<(), Error> {
        loop {
            // Handle finished jobs first, so that the next take requests a message for every free slot.
            let room = self.concurrency.saturating_sub(jobs.len());
            tokio::select! {
                biased;
                () = &mut stop => return Ok(()),
                Some(ended) = jobs.join_next() => {
                    ended.map_err(|_| Error::Stopped)??;
                    continue;
                }
                () = std::future::ready(()), if room > 0 => {}
            }

            let mut take = pin!(self.take_within(room.min(TAKE_RECORDS_MAX), TAKE_WAIT));
            let taken = tokio::select! {
                taken = &mut take => taken?,
                () = &mut stop => {
                    let _ = timeout(LAST_TAKE_TIMEOUT, self.give_back(take)).await;
                    return Ok(());
                }
            };

            for job in taken {
                let lease = job.lease.clone();
                jobs.spawn(self.clone().supervise(lease, handler(job)));
            }
        }
    }

    async fn give_back(
        &self,
        take: impl Future<Output = Result<Vec<LeasedMessage>, Error>>,
    ) -> Result<(), Error> {
        let leases = Vec::from_iter(take.await?.into_iter().map(|it| it.lease));
        self.answer(&leases, &Verdict::Release).await?;
        Ok(())
    }

    /// Runs a job and sends its answer. The job runs in its own task, so that a panic is contained and the job cannot delay the
    /// lease renewals.
    async fn supervise(self, lease: Lease, job: Job) -> Result<(), Error> {
        let leases = slice::from_ref(&lease);
        let mut task = JoinSet::new();
        task.spawn(job);
        let ended = tokio::select! {
            ended = task.join_next() => ended,
            // Let the job finish even if its lease is lost: a late ack still counts until the message is delivered again.
            _lost = self.keep_alive(leases) => task.join_next().await,
        };
        let ended = ended.ok_or(Error::Stopped)?;
        let verdict = match ended.unwrap_or_else(|panic| Err(panic.to_string().into())) {
            Ok(()) => Verdict::Ack,
            Err(error) if error.is::<Reject>() => Verdict::Reject(error.to_string()),
            Err(error) => Verdict::Nack {
                delay: None,
                reason: reason_of(&*error),
            },
        };
        self.answer(leases, &verdict).await?;
        Ok(())
    }
}

/// Joins the messages of an error and its causes.
fn reason_of(error: &dyn std::error::Error) -> String {
    match error.source() {
        Some(cause) => format!("{error}: {}", reason_of(cause)),
        None => error.to_string(),
    }
}
