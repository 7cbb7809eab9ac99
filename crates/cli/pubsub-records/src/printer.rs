//! Formats messages as text or JSON, and decrypts sealed ones.

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::fmt::Display;
use std::rc::Rc;
use std::vec;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use hark_client::consumer::{FetchedBatches, GroupMember, Positions, decode_field};
use hark_client::{CallError, Error};
use http_api::{Encoding, GapAnswer, RecordAnswer, record_answer};
use model::Delivered;
use serde::Serialize;
use terminal::exit::{Failure, Outcome};
use terminal::output::{Out, note};
use wire::KeyVersion;

use crate::end_offsets::EndsByTopic;
use crate::quota::Quota;
use crate::sealing::{OpenResult, OpeningKeys};

/// The approximate size of one write to standard output.
const CHUNK_BYTES: usize = 64 * 1024;

/// The position of a record, for error messages.
struct RecordPlace<'a> {
    topic: Option<&'a str>,
    partition: u32,
    offset: u64,
}

#[derive(Debug, Default)]
pub struct Style {
    pub json: bool,
    /// Whether JSON and warnings name the topic.
    pub names_topic: bool,
    pub topic_separator: Option<String>,
    pub key_separator: Option<String>,
}

#[derive(Debug)]
pub struct Output {
    style: Style,
    opening: Option<RefCell<OpeningKeys>>,
    has_hinted_at_open: Cell<bool>,
    pub quota: Quota,
}

#[derive(Debug)]
pub struct Printer {
    /// The default topic, for records and gaps that do not name their topic.
    topic: String,
    pub output: Rc<Output>,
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
    pub fn new(style: Style, opening: Option<OpeningKeys>, count: Option<u64>) -> Self {
        Self {
            style,
            opening: opening.map(RefCell::new),
            has_hinted_at_open: Cell::new(false),
            quota: Quota::new(count),
        }
    }
}

impl Printer {
    pub fn new(topic: &impl Display, output: Rc<Output>) -> Self {
        Self {
            topic: topic.to_string(),
            output,
            refusal: None,
        }
    }

    pub fn quota(&self) -> &Quota {
        &self.output.quota
    }

    /// Returns whether `--count` is reached or the command has aborted.
    pub fn is_done(&self) -> bool {
        self.quota().is_used_up()
    }

    /// Fails if a message within `--count` could not be decrypted.
    pub fn refusal(&self) -> Outcome {
        let refusal = self.refusal.as_ref().filter(|_| !self.quota().is_reached());
        refusal.cloned().map_or(Ok(()), Err)
    }

    pub fn record(&mut self, out: &mut Out, record: &RecordAnswer<'_>) -> Outcome {
        match self.open(record)? {
            Some(OpenResult::Unchanged) => self.write(out, record),
            Some(OpenResult::Message(message)) => self.write(out, &with_message(record, message)),
            Some(OpenResult::Skipped | OpenResult::Unopenable(_)) | None => Ok(()),
        }
    }

    /// Prints the records of a poll. Returns true if it stopped early because the caller must write the buffered output
    /// first.
    pub fn polled(
        &mut self,
        out: &mut Out,
        records: &mut vec::IntoIter<RecordAnswer<'_>>,
    ) -> Outcome<bool> {
        while !self.is_done()
            && let Some(record) = records.next()
        {
            self.record(out, &record)?;
            if out.kept().len() >= CHUNK_BYTES {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Prints the fetched records before `ends`, and stops early like [`Self::polled`]. The outer error is a failure to
    /// print; the inner one is an invalid response, which the caller may retry.
    pub fn fetched(
        &mut self,
        out: &mut Out,
        records: &mut FetchedBatches,
        ends: Option<&EndsByTopic>,
    ) -> Outcome<Result<bool, CallError>> {
        for record in records {
            let is_beyond = |it: &Delivered| {
                ends.is_some_and(|ends| {
                    ends.is_beyond(&self.topic, it.partition.0, it.offset.get())
                })
            };
            match record {
                _ if self.is_done() => break,
                Ok(record) if is_beyond(&record) => {}
                Ok(record) => self.delivered(out, record)?,
                Err(Error::Undecodable {
                    partition,
                    last_offset,
                    reason,
                }) => note(&format!(
                    "hark: {}: records up to offset {last_offset} cannot be decoded: {reason}",
                    self.partition(None, partition)
                )),
                Err(Error::Call(error)) => return Ok(Err(error)),
                Err(error) => return Err(Failure::failed(error.to_string())),
            }

            if out.kept().len() >= CHUNK_BYTES {
                return Ok(Ok(true));
            }
        }
        Ok(Ok(false))
    }

    /// Prints up to `count` of a member's buffered records, and advances `up_to` past them.
    pub fn burst(
        &mut self,
        out: &mut Out,
        member: &mut GroupMember,
        count: usize,
        up_to: &mut Positions,
    ) -> Outcome {
        for _ in 0..count {
            let Some(record) = member.buffered().front().filter(|_| !self.is_done()) else {
                break;
            };
            self.record(out, record)?;
            if self.refusal().is_ok() {
                member.pop(up_to);
            }
        }
        Ok(())
    }

    fn delivered(&mut self, out: &mut Out, mut delivered: Delivered) -> Outcome {
        let place = RecordPlace {
            topic: None,
            partition: delivered.partition.0,
            offset: delivered.offset.get(),
        };
        // The version derives from the stored message, which may be sealed.
        let version = self.output.style.json.then(|| KeyVersion::of(&delivered));

        let record = &mut delivered.record;
        match self.open_bytes(record.key.as_deref(), record.value.as_deref(), place) {
            Some(OpenResult::Unchanged) => {}
            Some(OpenResult::Message(message)) => record.value = Some(message.into()),
            Some(OpenResult::Skipped | OpenResult::Unopenable(_)) | None => return Ok(()),
        }
        if let Some(version) = version {
            let answer = RecordAnswer {
                version: version.map(|it| it.to_string().into()),
                ..record_answer(&delivered)
            };
            self.write(out, &answer)
        } else {
            self.text(
                out,
                &self.topic,
                record.key.as_deref(),
                record.value.as_deref(),
            )
        }
    }

    /// Decrypts a record if `--open` is given. Returns `None` if the command must stop before this record.
    pub fn open(&mut self, record: &RecordAnswer<'_>) -> Outcome<Option<OpenResult>> {
        if self.output.opening.is_none() && record.message_encoding == Encoding::Utf8 {
            return Ok(Some(OpenResult::Unchanged));
        }
        let (key, message) = contents(record)?;
        let place = RecordPlace {
            topic: record.topic.as_deref(),
            partition: record.partition,
            offset: record.offset,
        };
        Ok(self.open_bytes(key.as_deref(), message.as_deref(), place))
    }

    /// Warns about offsets that cannot be read.
    pub fn gaps(&self, gaps: &[GapAnswer]) {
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

    pub fn partition(&self, topic: Option<&str>, index: u32) -> String {
        let topic = topic.unwrap_or(&self.topic);
        if self.output.style.names_topic {
            format!("partition {index} of '{topic}'")
        } else {
            format!("partition {index}")
        }
    }

    fn open_bytes(
        &mut self,
        key: Option<&[u8]>,
        message: Option<&[u8]>,
        place: RecordPlace<'_>,
    ) -> Option<OpenResult> {
        let Some((opening, message)) = self.output.opening.as_ref().zip(message) else {
            if message.is_some_and(envelope::is_sealed)
                && !self.output.has_hinted_at_open.replace(true)
            {
                note(&format!(
                    "hark: '{}' has sealed messages; --open KEY opens them",
                    place.topic.unwrap_or(&self.topic)
                ));
            }
            return Some(OpenResult::Unchanged);
        };
        let describe = || {
            let partition = self.partition(place.topic, place.partition);
            format!("offset {} of {partition}", place.offset)
        };
        let opened = opening.borrow_mut().open(key, message, describe);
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

pub fn contents<'a>(record: &'a RecordAnswer<'_>) -> Outcome<(Content<'a>, Content<'a>)> {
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
        version: record.version.clone(),
        ..*record
    }
}

/// Decodes the data of a server-sent event.
pub fn decode_event<'a, T: serde::Deserialize<'a>>(data: &'a str) -> Outcome<T> {
    serde_json::from_str(data).map_err(|error| {
        Failure::failed(format!(
            "the server sent an event that cannot be decoded: {error}"
        ))
    })
}

/// Decodes the event of a record. It is not generic, so that the decoder is compiled in this crate, with optimisation.
pub fn decode_record(data: &str) -> Outcome<RecordAnswer<'_>> {
    decode_event(data)
}
