//! `--queue`: takes single messages from a work queue, and answers each lease with an ack, a nack, a rejection or a release.
//!
//! A *take* is the request that leases messages. The command takes only as many messages as it can start at once, and
//! extends their leases until it has answered them. [`print`] prints the messages, and [`jobs`] runs `--exec` or
//! [`post`] for them.

mod jobs;
mod post;
mod print;
mod stderr;

use std::future::pending;
use std::time::Duration;

use hark_client::consumer::{POLL_WAIT, POLL_WAIT_BRIEF};
use hark_client::{CallError, ErrorCode, Lease, Request, Start, Verdict, Worker};
use http_api::{GroupAnswer, LeasedRecordAnswer, StartAt, TakeAnswer, parse_start};
use model::Timestamp;
use terminal::exit::Outcome;
use terminal::output::note;
use terminal::stop::HURRY;
use terminal::text::counted;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout, timeout_at};

use self::jobs::JobAction;
pub(super) use self::post::PostArgs;
use self::post::WebhookSender;
use super::{StopEvents, SubscribeArgs, TopicReader};
use crate::group_request;

/// Sends the take requests of one command, and handles their retries and warnings.
#[derive(Debug)]
struct QueueSource {
    reader: TopicReader,
    worker: Worker,
    /// With `--until end`: the request that describes the queue.
    describe: Option<Request>,
    has_reported_stall: bool,
    pending: Option<PendingTake>,
}

/// A take request in flight. It outlives the future that waits for it, so that a shutdown can release the messages that
/// it leases.
#[derive(Debug)]
struct PendingTake {
    sent: Instant,
    response: JoinHandle<Result<TakeAnswer<'static>, CallError>>,
}

pub(super) async fn run(
    reader: TopicReader,
    queue: &str,
    args: &SubscribeArgs,
    stop_events: StopEvents,
) -> Outcome {
    let describe = group_request(queue, Request::get, &[])?;
    let jobs_max = args.jobs.map_or(1, usize::from);
    let poster = WebhookSender::new(&args.webhook, jobs_max, &reader.context.client, &describe)?;
    let action = poster.map(|it| JobAction::Post(Box::new(it)));
    let worker = reader.context.client.worker(reader.topic.as_str(), queue);
    let worker = worker
        .name(args.consumer.clone().unwrap_or_default())
        .start(start(args.from.as_deref()))
        .retry_for(args.retry_for.map_or(Duration::MAX, |span| span.0));
    let source = QueueSource {
        reader,
        worker,
        describe: args.until.map(|_| describe),
        has_reported_stall: false,
        pending: None,
    };
    match action.or_else(|| args.exec.clone().map(JobAction::Exec)) {
        Some(action) => jobs::run(source, action, jobs_max, stop_events).await,
        None => print::run(source, stop_events).await,
    }
}

impl QueueSource {
    /// Connects to a server and discovers the other nodes up front, so that discovery does not consume the time of the
    /// first leases. Warns if the topic is missing.
    async fn connect(&mut self) -> Outcome {
        let reader = &mut self.reader;
        let request = Request::get(&["admin", "topics", reader.topic.as_str()]);
        let refusal = loop {
            match reader.context.client.call_bytes(&request).await {
                Ok(_) => break None,
                Err(refusal @ CallError::Refused { .. }) => break Some(refusal),
                Err(error) => reader.retry.pause(error).await?,
            }
        };
        reader.reached().await;
        // The first take reports any other refusal.
        if let Some(missing) = refusal.filter(|it| it.code() == Some(ErrorCode::UnknownTopic)) {
            if self.describe.is_some() {
                return Err(missing.into());
            }
            if let Some(warning) = reader.missing_topic.set(true, reader.topic.as_str()) {
                note(&warning);
            }
        }
        Ok(())
    }

    /// Leases up to `max` messages, or none if the wait times out. Returns `None` at `--until end`.
    async fn take(&mut self, max: usize) -> Outcome<Option<Vec<LeasedRecordAnswer<'static>>>> {
        loop {
            match self.take_once(max).await {
                Ok(records) => {
                    self.reader.retry.succeeded();
                    // A queue has no cursor, so each message counts as progress.
                    match &records {
                        Some(records) if records.is_empty() => self.reader.check_progress("")?,
                        _ => self.reader.held_back.reset(),
                    }
                    return Ok(records);
                }
                Err(error) => self.reader.retry.pause(error).await?,
            }
        }
    }

    async fn take_once(
        &mut self,
        max: usize,
    ) -> Result<Option<Vec<LeasedRecordAnswer<'static>>>, CallError> {
        let reader = &mut self.reader;
        let wait = if reader.retry.is_connected() && self.describe.is_none() {
            POLL_WAIT
        } else {
            POLL_WAIT_BRIEF
        };
        let request = self.worker.take_request(max, wait);

        let client = reader.context.client.clone();
        let take = self.pending.insert(PendingTake {
            sent: Instant::now(),
            response: tokio::spawn(async move { client.ask(&request).await }),
        });
        let joined = (&mut take.response).await;
        self.pending = None;
        let taken = joined.map_err(|error| CallError::Lost(error.to_string()))??;

        reader.printer.gaps(&taken.gaps);
        reader.unavailable.update(taken.unavailable);
        if !taken.records.is_empty() {
            reader.missing_topic.set(false, reader.topic.as_str());
        } else if let Some(request) = &self.describe {
            let queue: GroupAnswer = reader.context.client.ask(request).await?;
            if queue.lag == Some(0) && reader.unavailable.missing().is_none() {
                return Ok(None);
            }
            let mut findings = queue.diagnosis.iter();
            if let Some(stall) = findings.find(|it| matches!(&*it.reason, "paused" | "queue_full"))
                && !std::mem::replace(&mut self.has_reported_stall, true)
            {
                note(&format!("hark: {} {}", stall.message, stall.advice));
            }
        }
        Ok(Some(taken.records))
    }

    /// Cancels the take request in flight. If it was sent recently, waits briefly for its response and releases the
    /// messages. On a busy queue the response may already be in transit, and dropping it would cost each message a
    /// delivery attempt.
    async fn cancel_take(&mut self) {
        let Some(mut take) = self.pending.take() else {
            return;
        };
        let response = timeout_at(take.sent + HURRY, &mut take.response).await;
        take.response.abort();
        if let Ok(Ok(Ok(taken))) = response {
            let leases: Vec<_> = taken.records.iter().map(Lease::from).collect();
            self.release(&leases, 2 * HURRY).await;
        }
    }

    /// Returns the number of messages that `--count` still allows.
    fn wanted(&self) -> usize {
        let left = self.reader.printer.quota().left();
        left.map_or(usize::MAX, |it| it.try_into().unwrap_or(usize::MAX))
    }

    /// Releases messages without counting a delivery attempt. If that takes longer than `limit`, their leases expire
    /// instead.
    async fn release(&self, leases: &[Lease], limit: Duration) {
        let released = timeout(limit, self.worker.answer(leases, &Verdict::Release));
        if !matches!(released.await, Ok(Ok(_))) {
            note(&format!(
                "hark: {} could not be given back, and will be delivered again after the lease",
                counted(leases.len() as u64, "message")
            ));
        }
    }
}

/// Awaits `work`, and extends the leases while it runs. If they are lost, reports that with `on_lost` and keeps
/// waiting.
async fn while_leased<T>(
    worker: &Worker,
    leases: &[Lease],
    on_lost: impl FnOnce(CallError),
    work: impl Future<Output = T>,
) -> T {
    let extend = async {
        on_lost(worker.keep_alive(leases).await);
        pending().await
    };
    tokio::select! {
        biased;
        done = work => done,
        never = extend => never,
    }
}

fn note_lost(messages: &str, why: &CallError) {
    let cause = match why.code() {
        Some(ErrorCode::LeaseLost) => {
            "it expired, the queue was reset, or the network was partitioned".to_owned()
        }
        _ => why.to_string(),
    };
    note(&format!(
        "hark: lost the lease for {messages}, which another worker may process too: {cause}"
    ));
}

/// Converts `--from` to a start position. Relative times have already been converted to absolute ones.
fn start(from: Option<&str>) -> Start {
    match from.and_then(|text| parse_start(text, Timestamp::default())) {
        None | Some(StartAt::Earliest) => Start::Earliest,
        Some(StartAt::Latest) => Start::Latest,
        Some(StartAt::Offset(offset)) => Start::Offset(offset.get()),
        Some(StartAt::Time(time)) => Start::TimestampMs(time.as_millis()),
    }
}
