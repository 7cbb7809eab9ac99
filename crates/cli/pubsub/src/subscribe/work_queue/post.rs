//! `--post`: delivers the messages of a queue to a URL.
//!
//! While the endpoint is down, a job keeps its lease and retries its request, so its message uses no delivery attempt.
//! The [`breaker`] decides when each job may send, and whether a failure is caused by the job or by the endpoint.

mod breaker;
mod endpoint;

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clap::Args;
use hark_client::url::UrlText;
use hark_client::{Client, Request, Verdict};
use http_api::GroupAnswer;
use parking_lot::Mutex;
use terminal::exit::{Failure, Outcome};
use terminal::output::note;
use terminal::time::rough;
use terminal::units::Span;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until};

use self::breaker::{CircuitBreaker, Decision, Fault, FaultKind, Ticket};
pub(super) use self::endpoint::Webhook;
use self::endpoint::{Endpoint, ReplyKind};
use crate::subscribe::exec::{Phase, during};
use crate::webhook_secrets::WebhookSecrets;

const TIMEOUT_DEFAULT: Duration = Duration::from_secs(15);

/// The webhook options of `hark sub`.
#[derive(Debug, Args)]
pub(in crate::subscribe) struct PostArgs {
    /// Send each message of --queue to this URL, signed as Standard Webhooks specifies. The message
    /// is done after a status 2xx. While the endpoint is down, messages keep their attempts.
    #[arg(
        long,
        env = "HARK_SUB_POST",
        value_name = "URL",
        hide_env_values = true,
        conflicts_with_all = ["json", "key_separator", "topic_separator"]
    )]
    pub(in crate::subscribe) post: Option<UrlText>,
    /// File with the secrets that sign the requests of --post (see `hark key webhook`).
    /// HARK_WEBHOOK_SECRET can hold them instead.
    #[arg(long, env = "HARK_WEBHOOK_SECRET_FILE", value_name = "FILE")]
    webhook_secret_file: Option<PathBuf>,
    /// Time limit for each request of --post [default: 15s].
    #[arg(
        long,
        env = "HARK_SUB_POST_TIMEOUT",
        value_name = "DURATION",
        requires = "post"
    )]
    post_timeout: Option<Span>,
    /// Time for which the only failing message may block later ones of its key, before its failures
    /// count as attempts. An outage that lasts longer can then fail a message [default: no limit].
    #[arg(
        long,
        env = "HARK_SUB_POST_MAX_BLOCK",
        value_name = "DURATION",
        requires = "post"
    )]
    post_max_block: Option<Span>,
}

/// The state that the jobs of `--post` share.
#[derive(Debug)]
pub(super) struct WebhookSender {
    endpoint: Endpoint,
    breaker: Mutex<CircuitBreaker>,
    changes: Notify,
    max_block: Duration,
    client: Client,
    /// The request that describes the queue.
    describe: Request,
}

/// One job of `--post`.
#[derive(Debug)]
pub(super) struct Delivery<'a> {
    pub(super) webhook: Webhook,
    pub(super) phase: &'a watch::Receiver<Phase>,
    pub(super) is_lease_lost: &'a AtomicBool,
}

impl WebhookSender {
    /// Returns `None` without `--post`.
    pub(super) fn new(
        args: &PostArgs,
        jobs_max: usize,
        client: &Client,
        describe: &Request,
    ) -> Outcome<Option<Self>> {
        let Some(url) = &args.post else {
            return Ok(None);
        };
        let timeout = args.post_timeout.map_or(TIMEOUT_DEFAULT, |span| span.0);
        if timeout.is_zero() {
            return Err(Failure::usage("--post-timeout: name a time above zero"));
        }
        let url = endpoint::parse_url(url)?;
        let secrets = WebhookSecrets::load(args.webhook_secret_file.as_deref())?;
        Ok(Some(Self {
            endpoint: Endpoint::new(url, secrets, timeout)?,
            breaker: Mutex::new(CircuitBreaker::new(jobs_max, Instant::now())),
            changes: Notify::new(),
            max_block: args.post_max_block.map_or(Duration::MAX, |span| span.0),
            client: client.clone(),
            describe: describe.clone(),
        }))
    }

    /// Returns the number of messages that the worker should have leased at once.
    pub(super) fn capacity(&self) -> usize {
        self.breaker.lock().capacity()
    }

    /// Waits for the next change of the breaker. All jobs run on one thread, so no change can be missed between a check
    /// of the breaker and this call.
    pub(super) async fn changed(&self) {
        self.changes.notified().await;
    }

    pub(super) async fn deliver(&self, delivery: &Delivery<'_>) -> Outcome<Verdict> {
        let ticket = self.update(|it| it.join(&delivery.webhook.id, Instant::now()));
        let verdict = self.send_until_decided(ticket, delivery).await;
        self.update(|it| it.leave(ticket));
        verdict
    }

    async fn send_until_decided(
        &self,
        ticket: Ticket,
        delivery: &Delivery<'_>,
    ) -> Outcome<Verdict> {
        let origin = self.endpoint.origin();
        let mut failing_since = None;
        loop {
            let turn = during(delivery.phase, Phase::Running, self.turn(ticket)).await;
            // Do not send if the lease is lost, because later messages with the same key may have been delivered
            // already.
            if turn.is_none() || delivery.is_lease_lost.load(Ordering::Relaxed) {
                return Ok(Verdict::Release);
            }

            let request = self.endpoint.post(&delivery.webhook);
            let Some(reply) = during(delivery.phase, Phase::Draining, request).await else {
                return Ok(Verdict::Release);
            };

            let nack = Verdict::Nack {
                delay: reply.retry_after,
                reason: reply.reason.clone(),
            };
            let kind = match reply.kind {
                ReplyKind::Accepted => return Ok(self.on_response(ticket, Verdict::Ack)),
                ReplyKind::Refused => return Ok(self.on_response(ticket, nack)),
                ReplyKind::Gone => return Err(gone(&origin, &reply.reason)),
                ReplyKind::Fault(kind) => kind,
            };

            let is_overdue = kind == FaultKind::Failed
                && failing_since.get_or_insert_with(Instant::now).elapsed() >= self.max_block;
            let fault = Fault {
                kind,
                retry_after: reply.retry_after,
                has_blocked_too_long: is_overdue && self.has_blocked_messages().await,
            };
            match self.update(|it| it.on_fault(ticket, fault, Instant::now())) {
                Decision::CountAttempt => return Ok(nack),
                Decision::Retry(pause) => note(&format!(
                    "hark: {origin} is unavailable, and is tried again in {}: {}",
                    rough(pause),
                    reply.reason
                )),
            }
        }
    }

    fn on_response(&self, ticket: Ticket, verdict: Verdict) -> Verdict {
        if self.update(|it| it.on_response(ticket)) {
            note(&format!(
                "hark: {} is available again",
                self.endpoint.origin()
            ));
        }
        verdict
    }

    /// Waits until the job may send a request.
    async fn turn(&self, ticket: Ticket) {
        loop {
            let now = Instant::now();
            if self.breaker.lock().try_send(ticket, now) {
                // Wake the other jobs, because the concurrency window may have room for the next one too.
                self.changes.notify_waiters();
                return;
            }
            let due = self.breaker.lock().due(ticket);
            tokio::select! {
                () = self.changed() => {}
                () = sleep_until(due), if due > now => {}
            }
        }
    }

    async fn has_blocked_messages(&self) -> bool {
        let group = self.client.call::<GroupAnswer>(&self.describe).await;
        group.is_ok_and(|it| it.queue.is_some_and(|queue| queue.blocked > 0))
    }

    /// Changes the breaker, and wakes the jobs that wait for it.
    fn update<T>(&self, change: impl FnOnce(&mut CircuitBreaker) -> T) -> T {
        let result = change(&mut self.breaker.lock());
        self.changes.notify_waiters();
        result
    }
}

fn gone(origin: &str, reason: &str) -> Failure {
    Failure::failed(format!(
        "{origin} wants no more webhooks: {reason}\nThe messages stay in the queue."
    ))
}
