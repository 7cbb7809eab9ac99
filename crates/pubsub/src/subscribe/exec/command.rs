//! The command: one run for each message, again after a pause if it fails, until it succeeds or is given up.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{Seek as _, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Command, ExitStatus};
use std::sync::Arc;
use std::time::Duration;

use client::{Backoff, Client, Request};
use http_api::{HeaderValue, PublishRequest, Receipt, RecordAnswer};
use model::TopicName;
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::process::{Pid, Signal, kill_process_group};
use terminal::exit::{Failure, Outcome, While as _};
use terminal::output::note;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::Turns;
use crate::subscribe::show::contents;

/// First and longest pause before a command runs again.
const PAUSE_FIRST: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// The system takes variables of up to 128 KiB.
const VARIABLE_BYTES_MAX: usize = 100 * 1024;
/// Headers that say where a message in the topic for failed ones comes from begin with this.
const HEADER_PREFIX: &str = "hark-failed-";

/// What is done with each message.
#[derive(Debug)]
pub(super) struct Work {
    pub(super) command: String,
    pub(super) topic: TopicName,
    pub(super) group: Option<String>,
    /// How often a command that fails is run again.
    pub(super) retries: u32,
    /// Where messages go whose command has failed each time.
    pub(super) failed_topic: Option<TopicName>,
    pub(super) client: Client,
    pub(super) turns: Arc<Turns>,
    /// Turns true when nothing may be begun again.
    pub(super) stopping: watch::Receiver<bool>,
}

impl Work {
    /// Waits for its turn, and runs the command until the message is done. False if it was stopped before. Of a sealed
    /// message only the command gets what is `opened`: it goes to the topic for failed ones as it came.
    pub(super) async fn handle(
        &self,
        message: &RecordAnswer<'_>,
        opened: Option<Vec<u8>>,
    ) -> Outcome<bool> {
        let Some(turn) = self.unless_stopped(self.turns.take()).await.flatten() else {
            return Ok(false);
        };
        let (_, stored) = contents(message)?;
        let bytes = opened.as_deref().or(stored.as_deref()).unwrap_or_default();
        let is_done = self.run_until_done(message, bytes).await?;
        if is_done {
            turn.use_up();
        }
        Ok(is_done)
    }

    async fn run_until_done(&self, message: &RecordAnswer<'_>, bytes: &[u8]) -> Outcome<bool> {
        let (mut runs, mut pause) = (0, PAUSE_FIRST);
        loop {
            runs += 1;
            let status = self.run(message, bytes, runs).await?;
            if status.success() {
                return Ok(true);
            }
            let (code, place) = (exit_code(status), place(message));
            if runs > self.retries {
                return match &self.failed_topic {
                    Some(topic) => self.set_aside(topic, message, runs, code).await,
                    None => Err(Failure::failed(format!(
                        "the command ended with {code} for {place}, run {runs}\nThe message is not done. With --failed-topic TOPIC the others go on."
                    ))),
                };
            }
            note(&format!(
                "hark: the command ended with {code} for {place}: it runs again in {} s",
                pause.as_secs_f64()
            ));
            if self.unless_stopped(sleep(pause)).await.is_none() {
                return Ok(false);
            }
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }

    async fn unless_stopped<T>(&self, waiting: impl Future<Output = T>) -> Option<T> {
        let mut stopping = self.stopping.clone();
        tokio::select! {
            biased;
            _ = stopping.wait_for(|is_stopping| *is_stopping) => None,
            came = waiting => Some(came),
        }
    }

    async fn run(&self, of: &RecordAnswer<'_>, bytes: &[u8], run: u32) -> Outcome<ExitStatus> {
        let (key, _) = contents(of)?;
        let headers = serde_json::to_string(&of.headers).while_doing("write JSON")?;
        let mut command = Command::new("sh");
        command
            .arg("-c")
            .arg(&self.command)
            .stdin(input(bytes).while_doing("keep a message for the command")?)
            // Ctrl-C at a terminal is for this program, which lets the command finish.
            .process_group(0)
            .env("HARK_TOPIC", self.topic.as_str())
            .env("HARK_PARTITION", of.partition.to_string())
            .env("HARK_OFFSET", of.offset.to_string())
            .env("HARK_TIMESTAMP", of.timestamp.to_string())
            .env("HARK_ATTEMPT", run.to_string());
        variable(&mut command, "HARK_KEY", key.as_deref());
        variable(&mut command, "HARK_HEADERS", Some(headers.as_bytes()));
        let mut child = command.spawn().while_doing("run sh")?;
        let mut running = Running(i32::try_from(child.id()).ok().and_then(Pid::from_raw));
        let status = spawn_blocking(move || child.wait()).await;
        running.0 = None;
        status
            .while_doing("wait for the command")?
            .while_doing("wait for the command")
    }

    /// Publishes a message that cannot be handled where people can look at it.
    async fn set_aside(
        &self,
        topic: &TopicName,
        message: &RecordAnswer<'_>,
        runs: u32,
        code: i32,
    ) -> Outcome<bool> {
        let mut headers = message.headers.clone();
        headers
            .0
            .retain(|(name, _)| !name.starts_with(HEADER_PREFIX));
        let told = [
            ("topic", Some(self.topic.to_string())),
            ("partition", Some(message.partition.to_string())),
            ("offset", Some(message.offset.to_string())),
            ("timestamp", Some(message.timestamp.to_string())),
            ("group", self.group.clone()),
            ("exit-code", Some(code.to_string())),
            ("runs", Some(runs.to_string())),
        ];
        let told = told.into_iter().filter_map(|(name, value)| {
            Some((
                format!("{HEADER_PREFIX}{name}"),
                vec![HeaderValue::Text(value?)],
            ))
        });
        headers.0.extend(told);
        let request = Request::post(&["publish"]).json(&PublishRequest {
            topic: topic.to_string(),
            message: message.message.as_deref().map(str::to_owned),
            key: message.key.as_deref().map(str::to_owned),
            headers,
            message_encoding: message.message_encoding,
            key_encoding: message.key_encoding,
            ..PublishRequest::default()
        });
        let place = place(message);
        let mut patience = Backoff::lasting(Duration::MAX);
        loop {
            match self.client.ask::<Receipt>(&request).await {
                Ok(_) => {
                    note(&format!(
                        "hark: the command ended with {code} for {place}, run {runs}: the message is in '{topic}' now"
                    ));
                    return Ok(true);
                }
                // Twice is better than not at all.
                Err(error) if error.is_passing() => {
                    if *self.stopping.borrow() || !patience.pause(&error).await {
                        return Ok(false);
                    }
                }
                Err(error) => {
                    let why = format!("cannot set {place} aside in '{topic}': {error}");
                    return Err(Failure::new(Failure::from(error).exit, why));
                }
            }
        }
    }
}

/// A command and all that it has started. They end when nobody waits for them any more.
#[derive(Debug)]
struct Running(Option<Pid>);

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(group) = self.0 {
            // They may have ended in this moment.
            let _ = kill_process_group(group, Signal::TERM);
        }
    }
}

/// A file in memory: the command may read it or not, and as often as it likes.
fn input(bytes: &[u8]) -> std::io::Result<File> {
    let mut file = File::from(memfd_create("hark-message", MemfdFlags::CLOEXEC)?);
    file.write_all(bytes)?;
    file.rewind()?;
    Ok(file)
}

/// Sets a variable that the system can take, and no other one of that name.
fn variable(command: &mut Command, name: &str, value: Option<&[u8]>) {
    let fits = |value: &&[u8]| value.len() <= VARIABLE_BYTES_MAX && !value.contains(&0);
    match value.filter(fits) {
        Some(value) => command.env(name, OsStr::from_bytes(value)),
        None => command.env_remove(name),
    };
}

fn place(message: &RecordAnswer<'_>) -> String {
    format!(
        "offset {} of partition {}",
        message.offset, message.partition
    )
}

/// As a shell tells it: 128 and the number of the signal, if one ended the command.
fn exit_code(status: ExitStatus) -> i32 {
    let by_signal = || status.signal().map(|signal| signal + 128);
    status.code().or_else(by_signal).unwrap_or(1)
}
