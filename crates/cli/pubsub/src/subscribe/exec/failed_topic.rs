//! `--failed-topic`: the dead-letter topic for messages that cannot be processed.
//!
//! No message may block the worker. If the failed topic rejects a message, the message is published again with fewer
//! parts, such as without its headers or payload. Even the smallest form identifies the original message.

use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use envelope::OpenError;
use hark_client::consumer::Selection;
use hark_client::{Backoff, CallError, Client, ErrorCode, Request};
use http_api::{
    ConfigRequest, Encoding, HeaderValue, Headers, PublishRequest, Receipt, RecordAnswer,
    TopicAnswer,
};
use model::TopicName;
use model::limits::BATCH_BYTES_MAX;
use pubsub_records::printer::contents;
use reqwest::StatusCode;
use terminal::exit::{Failure, Outcome};
use terminal::output::note;
use tokio::sync::watch;
use tokio::time::sleep;

use super::command::{Phase, place};
use super::queue::JobEnd;

const HEADER_PREFIX: &str = "hark-failed-";
const ID_HEADER: &str = "hark-id";
const FAILED_ID_HEADER: &str = "hark-failed-id";
/// The longest message that a topic with the smallest `max_message_bytes` accepts, with a margin.
const REFERENCE_BYTES_MAX: usize = 56;
/// The maximum number of publish attempts while a raised `max_message_bytes` propagates to the partition leader.
const ATTEMPTS_AFTER_RAISE: u32 = 5;
const PAUSE_AFTER_RAISE: Duration = Duration::from_millis(300);

#[derive(Debug)]
pub(super) struct FailedTopic {
    pub(super) name: TopicName,
    pub(super) source: Selection,
    pub(super) group: Option<String>,
    pub(super) client: Client,
    pub(super) phase: watch::Receiver<Phase>,
}

#[derive(Debug)]
pub(super) enum FailureCause {
    Command { code: i32, runs: u32 },
    Unopenable(OpenError),
}

/// The parts of the original that a record in the failed topic has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FailedRecordForm {
    Whole,
    WithoutHeaders,
    WithoutMessage,
    KeyOnly,
    /// No key, payload or original headers; only the headers that describe the failure.
    Empty,
    /// No headers at all; the message is `TOPIC/PARTITION/OFFSET`.
    Reference,
}

impl FailedTopic {
    /// Publishes the message in the most complete form that the topic accepts.
    pub(super) async fn set_aside(
        &self,
        message: &RecordAnswer<'_>,
        cause: &FailureCause,
    ) -> Outcome<JobEnd> {
        let mut form = FailedRecordForm::Whole;
        let mut attempts = 0;
        let mut refusal: Option<CallError> = None;
        loop {
            let request = Request::post(&["publish"]).json(&self.record(message, cause, form)?);
            let error = match self.publish(&request).await {
                Ok(()) => break,
                Err(error) if error.is_transient() => return Ok(JobEnd::Unfinished),
                Err(error) => error,
            };

            attempts += 1;
            let may_raise = form == FailedRecordForm::Whole && attempts < ATTEMPTS_AFTER_RAISE;
            if may_raise
                && error.code() == Some(ErrorCode::MessageTooLarge)
                && self.raise_limit().await
            {
                sleep(PAUSE_AFTER_RAISE * (attempts - 1)).await;
                continue;
            }

            let Some(smaller) = form.smaller(message).filter(|_| is_about_record(&error)) else {
                let why = format!(
                    "cannot set {} aside in '{}': {error}",
                    place(message),
                    self.name
                );
                return Err(Failure::new(Failure::from(error).exit, why));
            };
            form = smaller;
            refusal.get_or_insert(error);
        }

        let what = cause.describe(&place(message));
        let topic = &self.name;
        note(&match refusal {
            None => format!("hark: {what}: the message is in '{topic}' now"),
            Some(refusal) => format!(
                "hark: {what}: the message is in '{topic}' now, without its {}: {refusal}; the original is in '{}'",
                form.omitted().replace(',', ", "),
                self.source.topic_of(message)
            ),
        });
        Ok(JobEnd::Done)
    }

    /// Publishes, and retries transient errors until the shutdown: a duplicate is better than a loss.
    async fn publish(&self, request: &Request) -> Result<(), CallError> {
        let mut backoff = Backoff::lasting(Duration::MAX);
        loop {
            let Err(error) = self.client.ask::<Receipt>(request).await else {
                return Ok(());
            };
            let is_running = *self.phase.borrow() == Phase::Running;
            if !(error.is_transient() && is_running && backoff.pause(&error).await) {
                return Err(error);
            }
        }
    }

    /// Raises the topic's size limit to the maximum, unless it has an explicit one. Returns whether the limit is now
    /// the maximum.
    async fn raise_limit(&self) -> bool {
        let path = ["admin", "topics", self.name.as_str()];
        let highest = BATCH_BYTES_MAX as u64;
        let Ok(topic) = self.client.call::<TopicAnswer>(&Request::get(&path)).await else {
            return false;
        };
        if let Some(limit) = topic.config.max_message_bytes {
            return limit == highest;
        }
        let request = Request::patch(&path).json(&ConfigRequest {
            max_message_bytes: Some(Some(highest)),
            ..ConfigRequest::default()
        });
        let is_raised = self.client.call::<TopicAnswer>(&request).await.is_ok();
        if is_raised {
            let topic = &self.name;
            note(&format!(
                "hark: raised max_message_bytes of '{topic}' to {highest}"
            ));
        }
        is_raised
    }

    fn record(
        &self,
        original: &RecordAnswer<'_>,
        cause: &FailureCause,
        form: FailedRecordForm,
    ) -> Outcome<PublishRequest> {
        let mut record = PublishRequest {
            topic: self.name.to_string(),
            // An empty payload, because `null` is a tombstone and would delete the key from a compacted topic.
            message: Some(String::new()),
            ..PublishRequest::default()
        };
        if form == FailedRecordForm::Reference {
            record.message = Some(reference(self.source.topic_of(original), original));
            return Ok(record);
        }

        // Send key and payload as base64: JSON escapes can be six times as long, and exceed the request size limit.
        let (key, message) = contents(original)?;
        if form != FailedRecordForm::Empty {
            record.key = key.map(|key| BASE64_STANDARD.encode(key));
            record.key_encoding = Encoding::Base64;
        }
        if matches!(
            form,
            FailedRecordForm::Whole | FailedRecordForm::WithoutHeaders
        ) {
            record.message = message.map(|message| BASE64_STANDARD.encode(message));
            record.message_encoding = Encoding::Base64;
        }

        if matches!(
            form,
            FailedRecordForm::Whole | FailedRecordForm::WithoutMessage
        ) {
            // The headers of an earlier failure are replaced, so a message that fails again and again does not grow.
            let own = original
                .headers
                .0
                .iter()
                .filter(|(name, _)| !name.starts_with(HEADER_PREFIX) && name != ID_HEADER);
            record.headers = Headers(own.cloned().collect());
            // Keep the message id under another header name. With the original header, the failed topic would
            // deduplicate a second failure of this message.
            let named = |wanted: &str| original.headers.0.iter().find(|(name, _)| name == wanted);
            if let Some((_, id)) = named(ID_HEADER).or_else(|| named(FAILED_ID_HEADER)) {
                let header = (FAILED_ID_HEADER.to_owned(), id.clone());
                record.headers.0.push(header);
            }
        }

        record.headers.0.extend(self.headers(original, cause, form));
        Ok(record)
    }

    fn headers(
        &self,
        original: &RecordAnswer<'_>,
        cause: &FailureCause,
        form: FailedRecordForm,
    ) -> impl Iterator<Item = (String, Vec<HeaderValue>)> {
        let mut headers = vec![
            ("topic", self.source.topic_of(original).to_owned()),
            ("partition", original.partition.to_string()),
            ("offset", original.offset.to_string()),
            ("timestamp", original.timestamp.to_string()),
        ];
        headers.extend(self.group.clone().map(|group| ("group", group)));
        match cause {
            FailureCause::Command { code, runs } => {
                headers.extend([("exit-code", code.to_string()), ("runs", runs.to_string())]);
            }
            FailureCause::Unopenable(why) => {
                headers.extend([("unopened", why.to_string()), ("runs", "0".to_owned())]);
            }
        }

        if form != FailedRecordForm::Whole {
            headers.push(("omitted", form.omitted().to_owned()));
        }

        let header = |(name, text)| {
            (
                format!("{HEADER_PREFIX}{name}"),
                vec![HeaderValue::Text(text)],
            )
        };
        headers.into_iter().map(header)
    }
}

impl FailureCause {
    pub(super) fn describe(&self, place: &str) -> String {
        match self {
            Self::Command { code, runs } => {
                format!("the command ended with {code} for {place}, run {runs}")
            }
            Self::Unopenable(why) => format!("cannot open {place} ({why})"),
        }
    }
}

impl FailedRecordForm {
    fn smaller(self, message: &RecordAnswer<'_>) -> Option<Self> {
        Some(match self {
            Self::Whole if message.headers.is_empty() => Self::WithoutMessage,
            Self::Whole => Self::WithoutHeaders,
            Self::WithoutHeaders => Self::WithoutMessage,
            Self::WithoutMessage => Self::KeyOnly,
            Self::KeyOnly => Self::Empty,
            Self::Empty => Self::Reference,
            Self::Reference => return None,
        })
    }

    /// Returns the value of the header `hark-failed-omitted`.
    const fn omitted(self) -> &'static str {
        match self {
            Self::Whole => "",
            Self::WithoutHeaders => "headers",
            Self::WithoutMessage => "message",
            Self::KeyOnly => "message,headers",
            Self::Empty | Self::Reference => "message,headers,key",
        }
    }
}

/// Returns whether a smaller record might be accepted after this error. That includes status 413 from a proxy.
fn is_about_record(error: &CallError) -> bool {
    match error {
        CallError::Refused { status, .. } => {
            [StatusCode::BAD_REQUEST, StatusCode::PAYLOAD_TOO_LARGE].contains(status)
        }
        CallError::Proxy(error) => error.status == StatusCode::PAYLOAD_TOO_LARGE,
        _ => false,
    }
}

/// Returns `TOPIC/PARTITION/OFFSET`. A name that is too long becomes a pattern: its beginning and `*`.
fn reference(name: &str, message: &RecordAnswer<'_>) -> String {
    let place = format!("/{}/{}", message.partition, message.offset);
    let room = REFERENCE_BYTES_MAX - place.len();
    match name.get(..room - 1).filter(|_| name.len() > room) {
        Some(beginning) => format!("{beginning}*{place}"),
        None => format!("{name}{place}"),
    }
}
