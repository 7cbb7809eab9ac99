//! Shows messages as they come.

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::rc::Rc;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use hark_client::consumer::decode_field;
use http_api::{Encoding, GapAnswer, RecordAnswer, record_answer};
use model::{Delivered, TopicName};
use serde::Serialize;
use terminal::exit::{Failure, Outcome};
use terminal::output::{Out, note};

use super::quota::Quota;
use crate::sealing::{Opened, Opening};

/// What is shown of each message.
#[derive(Debug, Default)]
pub(crate) struct Style {
    pub json: bool,
    /// Whether JSON and warnings name the topic.
    pub names_topic: bool,
    pub topic_separator: Option<String>,
    pub key_separator: Option<String>,
}

/// What the printers of all topics share.
#[derive(Debug)]
pub(crate) struct Output {
    style: Style,
    opening: Option<RefCell<Opening>>,
    /// Whether the person knows that messages are sealed.
    is_told_of_seals: Cell<bool>,
    pub(super) quota: Quota,
}

/// Shows the messages of one topic.
#[derive(Debug)]
pub(crate) struct Printer {
    topic: TopicName,
    pub(super) output: Rc<Output>,
    /// Why a message could not be opened. Nothing is shown after it.
    refusal: Option<Failure>,
}

#[derive(Serialize)]
struct OfTopic<'a> {
    topic: &'a str,
    #[serde(flatten)]
    record: &'a RecordAnswer<'a>,
}

impl Output {
    pub(crate) fn new(style: Style, opening: Option<Opening>, count: Option<u64>) -> Self {
        Self {
            style,
            opening: opening.map(RefCell::new),
            is_told_of_seals: Cell::new(false),
            quota: Quota::new(count),
        }
    }
}

impl Printer {
    pub(crate) fn new(topic: &TopicName, output: Rc<Output>) -> Self {
        Self {
            topic: topic.clone(),
            output,
            refusal: None,
        }
    }

    pub(super) fn quota(&self) -> &Quota {
        &self.output.quota
    }

    /// Whether nothing more is shown.
    pub(super) fn is_done(&self) -> bool {
        self.quota().is_used_up()
    }

    /// Fails if a message that was wanted could not be opened.
    pub(crate) fn refusal(&self) -> Outcome {
        let refusal = self.refusal.as_ref().filter(|_| !self.quota().is_reached());
        refusal.cloned().map_or(Ok(()), Err)
    }

    /// Shows one message.
    pub(crate) fn record(&mut self, out: &mut Out, record: &RecordAnswer<'_>) -> Outcome {
        match self.open(record)? {
            Some(Opened::AsItIs) => self.write(out, record),
            Some(Opened::Message(message)) => self.write(out, &with_message(record, message)),
            Some(Opened::Nothing | Opened::Unopenable(_)) | None => Ok(()),
        }
    }

    /// Shows one message as it was stored.
    pub(super) fn delivered(&mut self, out: &mut Out, mut delivered: Delivered) -> Outcome {
        let place = (delivered.partition.0, delivered.offset.get());
        let record = &mut delivered.record;
        match self.open_bytes(record.key.as_deref(), record.value.as_deref(), place) {
            Some(Opened::AsItIs) => {}
            Some(Opened::Message(message)) => record.value = Some(message.into()),
            Some(Opened::Nothing | Opened::Unopenable(_)) | None => return Ok(()),
        }
        match self.output.style.json {
            true => self.write(out, &record_answer(&delivered)),
            false => self.text(out, record.key.as_deref(), record.value.as_deref()),
        }
    }

    /// What the reader is given of a message; `None` if the reading ends before it.
    pub(super) fn open(&mut self, record: &RecordAnswer<'_>) -> Outcome<Option<Opened>> {
        if self.output.opening.is_none() && record.message_encoding == Encoding::Utf8 {
            return Ok(Some(Opened::AsItIs));
        }
        let (key, message) = contents(record)?;
        let place = (record.partition, record.offset);
        Ok(self.open_bytes(key.as_deref(), message.as_deref(), place))
    }

    /// Tells the person what will never come.
    pub(super) fn gap(&self, gap: &GapAnswer) {
        note(&format!(
            "hark: {}: offsets {} to {} cannot be read: {}",
            self.partition(gap.partition),
            gap.from,
            gap.to.saturating_sub(1),
            gap.reason
        ));
    }

    /// A partition, for a person.
    pub(super) fn partition(&self, index: u32) -> String {
        match self.output.style.names_topic {
            true => format!("partition {index} of '{}'", self.topic),
            false => format!("partition {index}"),
        }
    }

    fn open_bytes(
        &mut self,
        key: Option<&[u8]>,
        message: Option<&[u8]>,
        (partition, offset): (u32, u64),
    ) -> Option<Opened> {
        let (Some(opening), Some(message)) = (&self.output.opening, message) else {
            if message.is_some_and(envelope::is_sealed)
                && !self.output.is_told_of_seals.replace(true)
            {
                note(&format!(
                    "hark: '{}' has sealed messages; --open KEY opens them",
                    self.topic
                ));
            }
            return Some(Opened::AsItIs);
        };
        let place = || format!("offset {offset} of {}", self.partition(partition));
        let opened = opening.borrow_mut().open(key, message, place);
        opened
            .map_err(|refusal| {
                self.refusal = Some(refusal);
                self.quota().give_up();
            })
            .ok()
    }

    fn write(&self, out: &mut Out, record: &RecordAnswer<'_>) -> Outcome {
        let (style, topic) = (&self.output.style, self.topic.as_str());
        match (style.json, style.names_topic) {
            (true, true) => out.json(&OfTopic { topic, record })?,
            (true, false) => out.json(record)?,
            (false, _) => {
                let (key, message) = contents(record)?;
                return self.text(out, key.as_deref(), message.as_deref());
            }
        }
        self.quota().count_one();
        Ok(())
    }

    /// A deleted key's message is nothing.
    fn text(&self, out: &mut Out, key: Option<&[u8]>, message: Option<&[u8]>) -> Outcome {
        let style = &self.output.style;
        if let Some(separator) = &style.topic_separator {
            out.bytes(self.topic.as_str().as_bytes())?;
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

/// Bytes that may be missing.
type Content<'a> = Option<Cow<'a, [u8]>>;

/// The bytes of its key and of its message.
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
        key: record.key.clone(),
        headers: record.headers.clone(),
        ..*record
    }
}
