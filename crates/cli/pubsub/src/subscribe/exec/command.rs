//! Runs the `--exec` command for one message, with retries.

use std::ffi::OsStr;
use std::io::{ErrorKind, PipeWriter};
use std::os::unix::ffi::OsStrExt as _;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use hark_client::Backoff;
use hark_client::consumer::Selection;
use http_api::RecordAnswer;
use pubsub_records::printer::contents;
use pubsub_records::sealing::OpenResult;
use terminal::exit::{Failure, FailureContext as _, Outcome};
use terminal::output::note;
use tokio::sync::watch;
use tokio::time::sleep;

use super::JobSlots;
use super::failed_topic::{FailedTopic, FailureCause};
use super::process::Process;
use super::queue::JobEnd;

const PAUSE_FIRST: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// Linux limits an environment variable to 128 KiB.
const VARIABLE_BYTES_MAX: usize = 100 * 1024;

#[derive(Debug)]
pub(super) struct CommandHandler {
    pub(super) command: String,
    pub(super) topic: Selection,
    pub(super) retries: u32,
    pub(super) failed_topic: Option<FailedTopic>,
    pub(super) slots: Arc<JobSlots>,
    pub(super) phase: watch::Receiver<Phase>,
}

/// One run of the command for one message.
#[derive(Debug)]
pub(in crate::subscribe) struct Invocation<'a> {
    pub command: &'a str,
    pub topic: &'a str,
    pub message: &'a RecordAnswer<'a>,
    /// The payload, decrypted if it was sealed.
    pub input: &'a [u8],
    pub attempt: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::subscribe) enum Phase {
    Running,
    /// The shutdown has begun. Running commands may finish, but are not retried.
    Draining,
    /// The grace period is over. Running commands are sent SIGTERM, then SIGKILL.
    Terminating,
}

impl CommandHandler {
    /// Acquires a job slot and runs the command until the message is done, unless the shutdown phase changes first.
    /// Only the command sees the decrypted payload; the failed topic gets it sealed.
    pub(super) async fn handle(
        &self,
        message: &RecordAnswer<'_>,
        opened: OpenResult,
        started_in: Phase,
    ) -> Outcome<JobEnd> {
        let slot = match during(&self.phase, started_in, self.slots.take()).await {
            Some(Some(slot)) => slot,
            Some(None) => return Ok(JobEnd::Unfinished),
            None => return Ok(JobEnd::NotStarted),
        };
        let end = match opened {
            OpenResult::Message(bytes) => self.run_until_done(message, &bytes).await?,
            OpenResult::Unopenable(why) => {
                self.give_up(message, &FailureCause::Unopenable(why))
                    .await?
            }
            OpenResult::Unchanged | OpenResult::Skipped => {
                let bytes = contents(message)?.1.unwrap_or_default();
                self.run_until_done(message, &bytes).await?
            }
        };
        if end == JobEnd::Done {
            slot.use_up();
        }
        Ok(end)
    }

    async fn run_until_done(&self, message: &RecordAnswer<'_>, bytes: &[u8]) -> Outcome<JobEnd> {
        let mut runs = 0;
        let mut backoff = Backoff::exponential(PAUSE_FIRST, PAUSE_MAX);
        loop {
            runs += 1;
            let invocation = Invocation {
                command: &self.command,
                topic: self.topic.topic_of(message),
                message,
                input: bytes,
                attempt: runs,
            };
            let Some(code) = invocation.run(None, &self.phase).await? else {
                return Ok(JobEnd::Unfinished);
            };

            if code == 0 {
                return Ok(JobEnd::Done);
            }
            check_started(code, message)?;
            if runs > self.retries {
                return self
                    .give_up(message, &FailureCause::Command { code, runs })
                    .await;
            }

            let pause = backoff.next_delay();
            note(&format!(
                "hark: the command ended with {code} for {}: it runs again in {} s",
                place(message),
                pause.as_secs_f64()
            ));
            if during(&self.phase, Phase::Running, sleep(pause))
                .await
                .is_none()
            {
                return Ok(JobEnd::Unfinished);
            }
        }
    }

    async fn give_up(&self, message: &RecordAnswer<'_>, cause: &FailureCause) -> Outcome<JobEnd> {
        match &self.failed_topic {
            Some(topic) => topic.set_aside(message, cause).await,
            None => Err(Failure::failed(format!(
                "{}\nThe message is not committed. Use --failed-topic TOPIC to set it aside and continue.",
                cause.describe(&place(message))
            ))),
        }
    }
}

impl Invocation<'_> {
    /// Returns the command's exit code, or `None` if the shutdown has terminated it. Without `stderr`, the command
    /// inherits standard error.
    pub(in crate::subscribe) async fn run(
        &self,
        stderr: Option<PipeWriter>,
        phase: &watch::Receiver<Phase>,
    ) -> Outcome<Option<i32>> {
        let mut process = self.spawn(stderr)?;
        let code = during(phase, Phase::Draining, process.wait()).await;
        if code.is_none() {
            process.terminate().await;
        }
        code.transpose().while_doing("wait for the command")
    }

    fn spawn(&self, stderr: Option<PipeWriter>) -> Outcome<Process> {
        let message = self.message;
        let (key, _) = contents(message)?;
        let headers = serde_json::to_string(&message.headers).while_doing("write JSON")?;

        let spawn = |key: Option<&[u8]>, headers: Option<&[u8]>| {
            let mut command = Command::new("sh");
            command
                .arg("-c")
                .arg(self.command)
                .stdin(system::os::pipe::standard_input(self.input)?)
                .env("HARK_TOPIC", self.topic)
                .env("HARK_PARTITION", message.partition.to_string())
                .env("HARK_OFFSET", message.offset.to_string())
                .env("HARK_TIMESTAMP", message.timestamp.to_string())
                .env("HARK_ATTEMPT", self.attempt.to_string());
            if let Some(stderr) = &stderr {
                command.stderr(stderr.try_clone()?);
            }
            variable(&mut command, "HARK_KEY", key);
            variable(&mut command, "HARK_HEADERS", headers);
            let deleted = message.message.is_none().then_some(&b"1"[..]);
            variable(&mut command, "HARK_DELETED", deleted);
            Process::spawn(command)
        };

        // The system also limits the total size of the environment. If it is exceeded, omit the headers, then the key.
        let is_too_long = |error: &std::io::Error| error.kind() == ErrorKind::ArgumentListTooLong;
        let mut process = spawn(key.as_deref(), Some(headers.as_bytes()));
        for key in [key.as_deref(), None] {
            if process.as_ref().is_err_and(is_too_long) {
                process = spawn(key, None);
            }
        }
        process.while_doing("run sh")
    }
}

/// Fails if the exit code is one with which a shell reports that it cannot start a program. The command would then fail
/// for every other message too.
pub(in crate::subscribe) fn check_started(code: i32, message: &RecordAnswer<'_>) -> Outcome {
    let cause = match code {
        126 => "a program is not executable",
        127 => "a program was not found",
        _ => return Ok(()),
    };
    Err(Failure::failed(format!(
        "the command ended with {code} for {}, which means that {cause}\nThe message stays unprocessed. Correct --exec, \
         or make it exit with another code if only this message is at fault.",
        place(message)
    )))
}

/// Awaits a future. Returns `None` if the shutdown advances beyond `phase` first.
pub(in crate::subscribe) async fn during<T>(
    current: &watch::Receiver<Phase>,
    phase: Phase,
    waiting: impl Future<Output = T>,
) -> Option<T> {
    let mut current = current.clone();
    tokio::select! {
        biased;
        _ = current.wait_for(|current| *current > phase) => None,
        came = waiting => Some(came),
    }
}

/// Sets an environment variable, or removes the inherited one if the value is absent, too long or contains NUL.
fn variable(command: &mut Command, name: &str, value: Option<&[u8]>) {
    let fits = |value: &&[u8]| value.len() <= VARIABLE_BYTES_MAX && !value.contains(&0);
    match value.filter(fits) {
        Some(value) => command.env(name, OsStr::from_bytes(value)),
        None => command.env_remove(name),
    };
}

pub(in crate::subscribe) fn place(message: &RecordAnswer<'_>) -> String {
    let offset = message.offset;
    let partition = message.partition;
    match &message.topic {
        Some(topic) => format!("offset {offset} of partition {partition} of '{topic}'"),
        None => format!("offset {offset} of partition {partition}"),
    }
}
