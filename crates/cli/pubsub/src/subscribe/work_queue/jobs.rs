//! Runs `--exec` or `--post` for the messages of a queue. The exit code or HTTP status determines how the lease is
//! answered, and the queue handles the retries.
//!
//! Each job is a task that extends its own lease and sends its own answer, so a take request that is waiting for
//! messages delays neither.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hark_client::{CallError, Lease, Verdict, Worker};
use http_api::LeasedRecordAnswer;
use pubsub_records::printer::contents;
use pubsub_records::sealing::OpenResult;
use sorted::SortedMap;
use terminal::exit::{FailureContext as _, Outcome};
use terminal::output::note;
use terminal::stop::HURRY;
use terminal::text::counted;
use tokio::sync::watch;
use tokio::task::{JoinError, JoinSet};
use tokio::time::timeout;

use super::post::{Delivery, Webhook, WebhookSender};
use super::stderr::StderrTail;
use super::{QueueSource, note_lost, while_leased};
use crate::subscribe::exec::{Invocation, KILL_AFTER, Phase, SIGNAL_BASE, check_started, place};
use crate::subscribe::{ANSWER_TIMEOUT, DRAIN_TIMEOUT, StopEvents, StopReason};

/// `EX_DATAERR` of `sysexits.h`: the input is invalid, so a retry is pointless.
const EXIT_REJECT: i32 = 65;

/// The work for each message.
#[derive(Debug)]
pub(super) enum JobAction {
    Exec(String),
    Post(Box<WebhookSender>),
}

#[derive(Debug)]
struct Runner {
    source: QueueSource,
    handler: Arc<Handler>,
    phase: watch::Sender<Phase>,
    jobs_max: usize,
    jobs: JoinSet<Outcome<JobEnd>>,
    /// The leases that are not yet acked, nacked, rejected or released, by their id.
    leases: SortedMap<String, Lease>,
}

#[derive(Debug)]
struct Handler {
    worker: Worker,
    action: JobAction,
    topic: String,
    phase: watch::Receiver<Phase>,
}

#[derive(Debug)]
struct JobEnd {
    lease: String,
    /// True if the message counts for `--count`: its job acknowledged or rejected it.
    is_finished: bool,
}

pub(super) async fn run(
    source: QueueSource,
    action: JobAction,
    jobs_max: usize,
    mut stop_events: StopEvents,
) -> Outcome {
    let phase = watch::Sender::new(Phase::Running);
    let handler = Handler {
        worker: source.worker.clone(),
        action,
        topic: source.reader.topic.to_string(),
        phase: phase.subscribe(),
    };
    let mut runner = Runner {
        source,
        handler: Arc::new(handler),
        phase,
        jobs_max,
        jobs: JoinSet::new(),
        leases: SortedMap::new(),
    };

    let end = stop_events.of(runner.follow()).await;
    let limit = tokio::select! {
        () = runner.shut_down() => ANSWER_TIMEOUT,
        () = stop_events.stop.again() => HURRY,
    };

    // Terminates the commands that still run.
    runner.jobs.shutdown().await;
    let leases: Vec<_> = runner.leases.into_values().collect();
    runner.source.release(&leases, limit).await;
    runner.source.reader.finish(end?, &mut stop_events).await
}

impl Runner {
    async fn follow(&mut self) -> Outcome<StopReason> {
        self.source.connect().await?;
        loop {
            while let Some(ended) = self.jobs.try_join_next() {
                self.on_ended(ended)?;
            }
            if self.source.reader.printer.is_done() {
                return Ok(StopReason::Complete);
            }

            let capacity = match &self.handler.action {
                JobAction::Exec(_) => self.jobs_max,
                JobAction::Post(poster) => poster.capacity(),
            };
            let slots = capacity.min(self.source.wanted());
            match slots.saturating_sub(self.jobs.len()) {
                0 => {
                    let ended = tokio::select! {
                        ended = self.jobs.join_next() => ended,
                        () = self.handler.action.capacity_changed() => None,
                    };
                    if let Some(ended) = ended {
                        self.on_ended(ended)?;
                    }
                }
                free => match self.source.take(free).await? {
                    Some(records) => self.start(records)?,
                    None => return Ok(StopReason::Complete),
                },
            }
        }
    }

    fn start(&mut self, records: Vec<LeasedRecordAnswer<'static>>) -> Outcome {
        let leases = records.iter().map(|it| (it.lease.clone(), Lease::from(it)));
        self.leases.extend(leases);
        for leased in records {
            let Some(opened) = self.source.reader.printer.open(&leased.record)? else {
                break;
            };
            let handler = Arc::clone(&self.handler);
            self.jobs
                .spawn(async move { handler.handle(leased, opened).await });
        }
        Ok(())
    }

    fn on_ended(&mut self, ended: Result<Outcome<JobEnd>, JoinError>) -> Outcome {
        let end = ended.while_doing("run a command")??;
        self.leases.remove(&end.lease);
        if end.is_finished {
            self.source.reader.printer.quota().count_one();
        }
        Ok(())
    }

    /// Lets the running commands finish, and terminates those that take too long.
    async fn shut_down(&mut self) {
        self.phase.send_replace(Phase::Draining);
        self.source.cancel_take().await;
        if !self.drain(DRAIN_TIMEOUT).await {
            let noun = match self.handler.action {
                JobAction::Exec(_) => "command",
                JobAction::Post(_) => "request",
            };
            note(&format!(
                "hark: {} did not finish in time, and will run again for the same messages",
                counted(self.jobs.len() as u64, noun)
            ));
            self.phase.send_replace(Phase::Terminating);
            self.drain(KILL_AFTER + HURRY).await;
        }
    }

    /// Waits until all jobs have ended. Returns false if they have not ended within `time`.
    async fn drain(&mut self, time: Duration) -> bool {
        let ended = async {
            while let Some(ended) = self.jobs.join_next().await {
                if let Err(failure) = self.on_ended(ended) {
                    note(&format!("hark: {failure}"));
                }
            }
        };
        timeout(time, ended).await.is_ok()
    }
}

impl JobAction {
    async fn capacity_changed(&self) {
        match self {
            Self::Exec(_) => pending().await,
            Self::Post(poster) => poster.changed().await,
        }
    }
}

impl Handler {
    async fn handle(
        &self,
        leased: LeasedRecordAnswer<'static>,
        opened: OpenResult,
    ) -> Outcome<JobEnd> {
        let lease = [Lease::from(&leased)];
        let is_skipped = opened == OpenResult::Skipped;
        let is_lease_lost = AtomicBool::new(false);
        let report = |why: CallError| {
            if !is_lease_lost.swap(true, Ordering::Relaxed) {
                note_lost(&place(&leased.record), &why);
            }
        };
        // A command keeps running after its lease is lost, because its ack still counts until the message is redelivered.
        let outcome = self.verdict(&leased, opened, &is_lease_lost);
        let outcome = while_leased(&self.worker, &lease, report, outcome).await;
        let verdict = outcome.as_ref().unwrap_or(&Verdict::Release);
        if let Some(Err(why)) = self.worker.answer(&lease, verdict).await?.pop() {
            report(why);
        }
        Ok(JobEnd {
            is_finished: matches!(outcome?, Verdict::Ack | Verdict::Reject(_)) && !is_skipped,
            lease: leased.lease,
        })
    }

    async fn verdict(
        &self,
        leased: &LeasedRecordAnswer<'_>,
        opened: OpenResult,
        is_lease_lost: &AtomicBool,
    ) -> Outcome<Verdict> {
        let (input, is_sealed) = match opened {
            OpenResult::Message(bytes) => (bytes.into(), true),
            OpenResult::Unchanged => (contents(&leased.record)?.1.unwrap_or_default(), false),
            OpenResult::Skipped => return Ok(Verdict::Ack),
            OpenResult::Unopenable(why) => return Ok(Verdict::Reject(why.to_string())),
        };
        let poster = match &self.action {
            JobAction::Exec(command) => return self.exec(command, leased, &input, is_sealed).await,
            JobAction::Post(poster) => poster,
        };
        let delivery = Delivery {
            webhook: Webhook::new(&self.topic, &leased.record, input, is_sealed),
            phase: &self.phase,
            is_lease_lost,
        };
        let verdict = poster.deliver(&delivery).await?;
        if let Verdict::Nack { reason, .. } = &verdict {
            let place = place(&leased.record);
            note(&format!(
                "hark: attempt {} has failed for {place}: {reason}",
                leased.attempt
            ));
        }
        Ok(verdict)
    }

    async fn exec(
        &self,
        command: &str,
        leased: &LeasedRecordAnswer<'_>,
        input: &[u8],
        is_sealed: bool,
    ) -> Outcome<Verdict> {
        let invocation = Invocation {
            command,
            topic: &self.topic,
            message: &leased.record,
            input,
            attempt: leased.attempt,
        };

        // The error output may quote a sealed message, which the nodes must not see.
        let captured = (!is_sealed).then(StderrTail::start).transpose();
        let (tail, stderr) = captured.while_doing("create a pipe")?.unzip();
        let Some(code) = invocation.run(stderr, &self.phase).await? else {
            return Ok(Verdict::Release);
        };
        let tail = match tail {
            Some(tail) => tail.finish().await,
            None => String::new(),
        };

        check_started(code, &leased.record)?;
        let verdict = verdict_of(code, tail, *self.phase.borrow() != Phase::Running);
        let consequence = match verdict {
            Verdict::Nack { .. } => format!("attempt {} has failed", leased.attempt),
            Verdict::Reject(_) => "the message is rejected".to_owned(),
            _ => return Ok(verdict),
        };
        let place = place(&leased.record);
        note(&format!(
            "hark: the command ended with {code} for {place}: {consequence}"
        ));
        Ok(verdict)
    }
}

fn verdict_of(code: i32, tail: String, is_stopping: bool) -> Verdict {
    let reason = if tail.is_empty() {
        format!("exit code {code}")
    } else if code == EXIT_REJECT {
        tail
    } else {
        format!("exit code {code}: {tail}")
    };
    match code {
        0 => Verdict::Ack,
        EXIT_REJECT => Verdict::Reject(reason),
        // An init system signals all processes of a service, so the shutdown is what killed this command. Release the
        // message.
        _ if is_stopping && code > SIGNAL_BASE => Verdict::Release,
        _ => Verdict::Nack {
            delay: None,
            reason,
        },
    }
}
