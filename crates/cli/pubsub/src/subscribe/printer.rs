//! Formats messages as text or JSON, and decrypts sealed ones.

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::fmt::Display;
use std::rc::Rc;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use hark_client::consumer::decode_field;
use http_api::{Encoding, GapAnswer, RecordAnswer, record_answer};
use model::Delivered;
use serde::Serialize;
use terminal::exit::{Failure, Outcome};
use terminal::output::{Out, note};

use super::quota::Quota;
use crate::sealing::{OpenResult, OpeningKeys};

#[derive(Debug, Default)]
pub(crate) struct Style {
    pub json: bool,
    /// Whether JSON and warnings name the topic.
    pub names_topic: bool,
    pub topic_separator: Option<String>,
    pub key_separator: Option<String>,
}

#[derive(Debug)]
pub(crate) struct Output {
    style: Style,
    opening: Option<RefCell<OpeningKeys>>,
    has_hinted_at_open: Cell<bool>,
    pub(super) quota: Quota,
}

#[derive(Debug)]
pub(crate) struct Printer {
    /// The topic of records and gaps that do not name one.
    topic: String,
    pub(super) output: Rc<Output>,
    /// The decryption error that stopped the output.
    refusal: Option<Failure>,
}

#[derive(Serialize)]
struct RecordWithTopic<'a> {
    topic: &'a str,
    #[serde(flatten)]
    record: &'a RecordAnswer<'a>,
}

impl Output {
    pub(crate) fn new(style: Style, opening: Option<OpeningKeys>, count: Option<u64>) -> Self {
        Self {
            style,
            opening: opening.map(RefCell::new),
            has_hinted_at_open: Cell::new(false),
            quota: Quota::new(count),
        }
    }
}

impl Printer {
    pub(crate) fn new(topic: &impl Display, output: Rc<Output>) -> Self {
        Self {
            topic: topic.to_string(),
            output,
            refusal: None,
        }
    }

    pub(super) fn quota(&self) -> &Quota {
        &self.output.quota
    }

    /// Returns whether `--count` is reached or the command has aborted.
    pub(super) fn is_done(&self) -> bool {
        self.quota().is_used_up()
    }

    /// Fails if a message within `--count` could not be decrypted.
    pub(crate) fn refusal(&self) -> Outcome {
        let refusal = self.refusal.as_ref().filter(|_| !self.quota().is_reached());
        refusal.cloned().map_or(Ok(()), Err)
    }

    pub(crate) fn record(&mut self, out: &mut Out, record: &RecordAnswer<'_>) -> Outcome {
        match self.open(record)? {
            Some(OpenResult::Unchanged) => self.write(out, record),
            Some(OpenResult::Message(message)) => self.write(out, &with_message(record, message)),
            Some(OpenResult::Skipped | OpenResult::Unopenable(_)) | None => Ok(()),
        }
    }

    pub(super) fn delivered(&mut self, out: &mut Out, mut delivered: Delivered) -> Outcome {
        let place = (None, delivered.partition.0, delivered.offset.get());
        let record = &mut delivered.record;
        match self.open_bytes(record.key.as_deref(), record.value.as_deref(), place) {
            Some(OpenResult::Unchanged) => {}
            Some(OpenResult::Message(message)) => record.value = Some(message.into()),
            Some(OpenResult::Skipped | OpenResult::Unopenable(_)) | None => return Ok(()),
        }
        match self.output.style.json {
            true => self.write(out, &record_answer(&delivered)),
            false => self.text(
                out,
                &self.topic,
                record.key.as_deref(),
                record.value.as_deref(),
            ),
        }
    }

    /// Decrypts a record if `--open` is given. Returns `None` if the command must stop before this record.
    pub(super) fn open(&mut self, record: &RecordAnswer<'_>) -> Outcome<Option<OpenResult>> {
        if self.output.opening.is_none() && record.message_encoding == Encoding::Utf8 {
            return Ok(Some(OpenResult::Unchanged));
        }
        let (key, message) = contents(record)?;
        let place = (record.topic.as_deref(), record.partition, record.offset);
        Ok(self.open_bytes(key.as_deref(), message.as_deref(), place))
    }

    /// Warns about offsets that cannot be read.
    pub(crate) fn gaps(&self, gaps: &[GapAnswer]) {
        for gap in gaps {
            note(&format!(
                "hark: {}: offsets {} to {} cannot be read: {}",
                self.partition(gap.topic.as_deref(), gap.partition),
                gap.from,
                gap.to.saturating_sub(1),
                gap.reason
            ));
        }
    }

    pub(super) fn partition(&self, topic: Option<&str>, index: u32) -> String {
        let topic = topic.unwrap_or(&self.topic);
        match self.output.style.names_topic {
            true => format!("partition {index} of '{topic}'"),
            false => format!("partition {index}"),
        }
    }

    fn open_bytes(
        &mut self,
        key: Option<&[u8]>,
        message: Option<&[u8]>,
        (topic, partition, offset): (Option<&str>, u32, u64),
    ) -> Option<OpenResult> {
        let (Some(opening), Some(message)) = (&self.output.opening, message) else {
            if message.is_some_and(envelope::is_sealed)
                && !self.output.has_hinted_at_open.replace(true)
            {
                note(&format!(
                    "hark: '{}' has sealed messages; --open KEY opens them",
                    topic.unwrap_or(&self.topic)
                ));
            }
            return Some(OpenResult::Unchanged);
        };
        let place = || format!("offset {offset} of {}", self.partition(topic, partition));
        let opened = opening.borrow_mut().open(key, message, place);
        if let Err(refusal) = &opened {
            self.refusal = Some(refusal.clone());
            self.quota().give_up();
        }
        opened.ok()
    }

    fn write(&self, out: &mut Out, record: &RecordAnswer<'_>) -> Outcome {
        let style = &self.output.style;
        let topic = record.topic.as_deref().unwrap_or(&self.topic);
        match (style.json, style.names_topic && record.topic.is_none()) {
            (true, true) => out.json(&RecordWithTopic { topic, record })?,
            (true, false) => out.json(record)?,
            (false, _) => {
                let (key, message) = contents(record)?;
                return self.text(out, topic, key.as_deref(), message.as_deref());
            }
        }
        self.quota().count_one();
        Ok(())
    }

    /// Prints a message as text. A tombstone has an empty payload.
    fn text(
        &self,
        out: &mut Out,
        topic: &str,
        key: Option<&[u8]>,
        message: Option<&[u8]>,
    ) -> Outcome {
        let style = &self.output.style;
        if let Some(separator) = &style.topic_separator {
            out.bytes(topic.as_bytes())?;
            out.bytes(separator.as_bytes())?;
        }
        if let Some(separator) = &style.key_separator {
            out.content(key.unwrap_or_default())?;
            out.bytes(separator.as_bytes())?;
        }
        out.content(message.unwrap_or_default())?;
        self.quota().count_one();
        out.bytes(b"\n")
    }
}

type Content<'a> = Option<Cow<'a, [u8]>>;

pub(super) fn contents<'a>(record: &'a RecordAnswer<'_>) -> Outcome<(Content<'a>, Content<'a>)> {
    Ok((
        decode_field(record.key.as_deref(), record.key_encoding)?,
        decode_field(record.message.as_deref(), record.message_encoding)?,
    ))
}

fn with_message<'a>(record: &RecordAnswer<'a>, message: Vec<u8>) -> RecordAnswer<'a> {
    let (message, message_encoding) = match String::from_utf8(message) {
        Ok(text) => (text, Encoding::Utf8),
        Err(other) => (BASE64_STANDARD.encode(other.as_bytes()), Encoding::Base64),
    };
    RecordAnswer {
        message: Some(message.into()),
        message_encoding,
        topic: record.topic.clone(),
        key: record.key.clone(),
        headers: record.headers.clone(),
        ..*record
    }
}
