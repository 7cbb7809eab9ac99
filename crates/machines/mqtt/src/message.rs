//! An application message, and the record that stores it.
//!
//! The name is the key, and the payload is the value. All else is in headers:
//!
//! | header | value |
//! |---|---|
//! | `mqtt-qos` | `0`, `1` or `2`. A record without it has QoS 1 |
//! | `mqtt-client` | the publisher's client id |
//! | `mqtt-retain`, `mqtt-will` | `1` |
//! | `mqtt-copy` | the partition, offset and timestamp of a retained message's copy in the companion, in decimal, joined by `.` |
//! | `mqtt-will-of` | only in a companion: identifies the publisher's connection, if its retained will has the same name |
//! | `mqtt-connected-at` | beside `mqtt-will-of`: the time of that connect, in the form of `mqtt-expires` |
//! | `mqtt-expires` | milliseconds since the Unix epoch, in decimal |
//! | `mqtt-content-type`, `mqtt-response-topic`, `mqtt-correlation-data` | the property |
//! | `mqtt-payload-format` | `utf-8` |
//! | `hark-publisher` | a user property that only a topic's stamp can set. The host removes it from the records of other topics |
//! | any other | a user property. One that begins with `mqtt-` or `hark-` gets the prefix `mqtt-user-` |

use alloc::boxed::Box;
use alloc::format;
use alloc::string::ToString as _;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use bytestring::ByteString;
use model::{Header, Offset, PartitionIndex, Record, Timestamp};
use wire::PUBLISHER_HEADER;
use wire::mqtt::{EXPIRES_HEADER, expiry_of, has_disallowed, is_disallowed, name_of};

const QOS: &[u8] = b"mqtt-qos";
const CLIENT: &[u8] = b"mqtt-client";
const RETAIN: &[u8] = b"mqtt-retain";
const COPY: &[u8] = b"mqtt-copy";
const WILL: &[u8] = b"mqtt-will";
const CONTENT_TYPE: &[u8] = b"mqtt-content-type";
const RESPONSE_TOPIC: &[u8] = b"mqtt-response-topic";
const CORRELATION_DATA: &[u8] = b"mqtt-correlation-data";
const PAYLOAD_FORMAT: &[u8] = b"mqtt-payload-format";
const ESCAPE: &[u8] = b"mqtt-user-";
const UTF8: &[u8] = b"utf-8";
/// The maximum length of a string or of binary data in an MQTT packet.
const FIELD_BYTES_MAX: usize = u16::MAX as usize;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Qos {
    #[default]
    AtMostOnce,
    AtLeastOnce,
    ExactlyOnce,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Message {
    /// A valid topic name.
    pub name: ByteString,
    pub payload: Bytes,
    pub qos: Qos,
    pub retain: bool,
    /// The Message Expiry Interval, counted from the time when the message is stored.
    pub expiry_seconds: Option<u32>,
    pub properties: Option<Box<Properties>>,
}

/// The properties that reach subscribers unchanged.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Properties {
    pub content_type: Option<ByteString>,
    pub response_topic: Option<ByteString>,
    pub correlation_data: Option<Bytes>,
    pub is_utf8: bool,
    pub user: Vec<(ByteString, ByteString)>,
}

/// The id by which a topic deduplicates a message, such as a QoS 2 publish or a will.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct MessageId(pub u64, pub u64);

/// The position and timestamp of a record in a companion topic. They order the retained values of one name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetainedVersion {
    pub partition: PartitionIndex,
    pub offset: Offset,
    pub timestamp: Timestamp,
}

/// A record read as a message.
pub(crate) struct ParsedRecord {
    pub(crate) message: Message,
    pub(crate) publisher: Option<Bytes>,
    pub(crate) expires: Option<Timestamp>,
    pub(crate) is_will: bool,
    pub(crate) copy: Option<RetainedVersion>,
}

impl Message {
    /// Reads a record as a subscriber would get it at the time `now`. Returns `None` unless its key is a valid name.
    pub fn of(record: &Record, now: Timestamp) -> Option<Self> {
        let parsed = ParsedRecord::of(record)?;
        let seconds = |at: Timestamp| ((at.as_millis() - now.as_millis()) / 1000).max(1);
        let expiry = parsed.expires.map(seconds);
        Some(Self {
            expiry_seconds: expiry.map(|it| it.try_into().unwrap_or(u32::MAX)),
            ..parsed.message
        })
    }

    /// Returns the approximate size in memory.
    pub fn size(&self) -> usize {
        let properties = self.properties.as_deref().map_or(0, Properties::size);
        size_of::<Self>() + self.name.len() + self.payload.len() + properties
    }

    /// Returns a copy that does not keep the buffer of the original packet alive.
    #[must_use]
    pub fn detached(&self) -> Self {
        let text = |it: &ByteString| ByteString::from(&**it);
        let properties = |it: &Properties| Properties {
            content_type: it.content_type.as_ref().map(text),
            response_topic: it.response_topic.as_ref().map(text),
            correlation_data: it.correlation_data.as_deref().map(Bytes::copy_from_slice),
            is_utf8: it.is_utf8,
            user: it
                .user
                .iter()
                .map(|(name, value)| (text(name), text(value)))
                .collect(),
        };
        Self {
            name: text(&self.name),
            payload: Bytes::copy_from_slice(&self.payload),
            properties: self.properties.as_deref().map(properties).map(Box::new),
            ..*self
        }
    }

    pub fn to_record(&self, publisher: Bytes, now: Timestamp) -> Record {
        let mut headers = Vec::with_capacity(3);
        let mut add = |name: &'static [u8], value: Bytes| {
            let name = Bytes::from_static(name);
            let value = Some(value);
            headers.push(Header { name, value });
        };

        let qos = match self.qos {
            Qos::AtMostOnce => "0",
            Qos::AtLeastOnce => "1",
            Qos::ExactlyOnce => "2",
        };
        add(QOS, qos.into());
        add(CLIENT, publisher);
        if self.retain {
            add(RETAIN, "1".into());
        }
        if let Some(seconds) = self.expiry_seconds {
            let expires = now.after(Duration::from_secs(seconds.into()));
            add(EXPIRES_HEADER, expires.to_string().into());
        }

        if let Some(properties) = &self.properties {
            let bytes = |text: &Option<ByteString>| text.clone().map(ByteString::into_bytes);
            let standard = [
                (CONTENT_TYPE, bytes(&properties.content_type)),
                (RESPONSE_TOPIC, bytes(&properties.response_topic)),
                (CORRELATION_DATA, properties.correlation_data.clone()),
                (PAYLOAD_FORMAT, properties.is_utf8.then(|| UTF8.into())),
            ];
            for (name, value) in standard {
                value.into_iter().for_each(|value| add(name, value));
            }
            headers.extend(
                properties
                    .user
                    .iter()
                    .map(|(name, value)| user_header(name, value)),
            );
        }

        Record {
            key: Some(self.name.as_bytes().clone()),
            value: Some(self.payload.clone()),
            headers,
            timestamp: None,
        }
    }
}

impl Properties {
    /// Returns `None` if no property is set.
    pub fn boxed(self) -> Option<Box<Self>> {
        (self != Self::default()).then(|| Box::new(self))
    }

    fn size(&self) -> usize {
        let texts = self.content_type.iter().chain(&self.response_topic);
        let pair = |it: &(ByteString, ByteString)| size_of_val(it) + it.0.len() + it.1.len();
        size_of::<Self>()
            + texts.map(|it| it.len()).sum::<usize>()
            + self.correlation_data.as_ref().map_or(0, Bytes::len)
            + self.user.iter().map(pair).sum::<usize>()
    }
}

impl MessageId {
    /// Returns the id of a connection's QoS 2 message. The id combines `number`, which counts from 1, with a checksum
    /// of the message's name and payload.
    pub(crate) fn of(seed: u64, number: u32, message: &Message) -> Self {
        Self(seed, (checksum(message) << 32) | u64::from(number))
    }

    /// Returns false if the checksum shows that this id belongs to a different message. Ids from release 0.3.0 have no
    /// checksum.
    pub(crate) fn may_be_of(self, message: &Message) -> bool {
        self.1 >> 32 == 0 || self.1 >> 32 == checksum(message)
    }

    /// Returns the value of the id header, in the form of the ids that nodes generate.
    pub fn header_value(self) -> Bytes {
        format!("hark-{:016x}{:016x}", self.0, self.1).into()
    }
}

impl RetainedVersion {
    /// Returns the companion copy to which the record of a retained message refers.
    pub fn of(record: &Record) -> Option<Self> {
        let header = record.headers.iter().find(|it| it.name == COPY);
        Self::parse(header?.value.as_deref()?)
    }

    pub fn to_header(self) -> Header {
        let value = format!(
            "{}.{}.{}",
            self.partition.0,
            self.offset.get(),
            self.timestamp.as_millis()
        );
        Header {
            name: COPY.into(),
            value: Some(value.into()),
        }
    }

    fn parse(value: &[u8]) -> Option<Self> {
        let mut fields = str::from_utf8(value).ok()?.split('.');
        Some(Self {
            partition: PartitionIndex(fields.next()?.parse().ok()?),
            offset: Offset::new(fields.next()?.parse().ok()?)?,
            timestamp: Timestamp::from_millis(fields.next()?.parse().ok()?)?,
        })
    }
}

impl ParsedRecord {
    /// Copies a record out of its batch. Returns `None` unless its key is a valid name. Omits the headers that MQTT
    /// cannot carry, because a client would close its connection on receiving them.
    pub(crate) fn of(record: &Record) -> Option<Self> {
        let mut message = Message {
            name: name_of(record.key.as_deref()?)?.into(),
            payload: Bytes::copy_from_slice(record.value.as_deref().unwrap_or_default()),
            qos: Qos::AtLeastOnce,
            ..Message::default()
        };

        let mut properties = Properties::default();
        let mut publisher = None;
        let mut is_will = false;
        let mut retained_copy = None;
        for header in &record.headers {
            let value = header.value.as_deref().unwrap_or_default();
            let copy = || (value.len() <= FIELD_BYTES_MAX).then(|| Bytes::copy_from_slice(value));
            match (&*header.name, value) {
                (QOS, b"0") => message.qos = Qos::AtMostOnce,
                (QOS, b"2") => message.qos = Qos::ExactlyOnce,
                (CLIENT, _) => publisher = copy(),
                (RETAIN, b"1") => message.retain = true,
                (WILL, _) => is_will = true,
                (COPY, _) => retained_copy = RetainedVersion::parse(value),
                (CONTENT_TYPE, _) => properties.content_type = text(value),
                (RESPONSE_TOPIC, _) => properties.response_topic = name_of(value).map(Into::into),
                (CORRELATION_DATA, _) => properties.correlation_data = copy(),
                // Set the UTF-8 indicator only if the payload is valid UTF-8, because a client may verify that and
                // disconnect (section 3.3.2.3.2).
                (PAYLOAD_FORMAT, UTF8) => {
                    properties.is_utf8 = str::from_utf8(&message.payload).is_ok();
                }
                (name, _) => {
                    let name = user_property_name(name).and_then(text);
                    properties.user.extend(name.zip(text(value)));
                }
            }
        }

        message.properties = properties.boxed();
        Some(Self {
            message,
            publisher,
            expires: expiry_of(record),
            is_will,
            copy: retained_copy,
        })
    }
}

pub fn mark_as_will(record: &mut Record) {
    record.headers.push(Header {
        name: WILL.into(),
        value: Some("1".into()),
    });
}

pub fn is_will(record: &Record) -> bool {
    record.headers.iter().any(|it| it.name == WILL)
}

/// Returns the client id of a record's publisher.
pub fn publisher_of(record: &Record) -> Option<&[u8]> {
    let header = record.headers.iter().find(|it| it.name == CLIENT);
    header?.value.as_deref()
}

fn user_header(name: &ByteString, value: &ByteString) -> Header {
    let name = name.as_bytes();
    Header {
        name: if is_reserved(name) {
            [ESCAPE, name].concat().into()
        } else {
            name.clone()
        },
        value: Some(value.as_bytes().clone()),
    }
}

/// Returns the user property name for a header, or `None` if subscribers do not receive the header. No other header can
/// be mapped to the name `PUBLISHER_HEADER`, so the publisher cannot be forged.
fn user_property_name(header: &[u8]) -> Option<&[u8]> {
    if header == PUBLISHER_HEADER {
        return Some(header);
    }
    let name = header.strip_prefix(ESCAPE);
    let name = name.or_else(|| (!is_reserved(header)).then_some(header));
    name.filter(|it| !it.eq_ignore_ascii_case(PUBLISHER_HEADER))
}

fn is_reserved(header: &[u8]) -> bool {
    header.starts_with(b"mqtt-") || header.starts_with(b"hark-")
}

/// Converts a header to a string that every client accepts. Returns `None` for a header that contains U+0000, which is
/// treated as binary data.
fn text(bytes: &[u8]) -> Option<ByteString> {
    let text = str::from_utf8(bytes).ok().filter(|it| !it.contains('\0'))?;
    let text: ByteString = if has_disallowed(text) {
        text.replace(is_disallowed, "\u{FFFD}").into()
    } else {
        text.into()
    };
    Some(text).filter(|it| it.len() <= FIELD_BYTES_MAX)
}

fn checksum(message: &Message) -> u64 {
    let name = wire::murmur2(message.name.as_bytes()).rotate_left(1);
    (name ^ wire::murmur2(&message.payload))
        .cast_unsigned()
        .into()
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;

    fn header(name: &[u8], value: Option<&[u8]>) -> Header {
        let name = Bytes::copy_from_slice(name);
        let value = value.map(Bytes::copy_from_slice);
        Header { name, value }
    }

    #[test]
    fn a_message_survives_as_a_record() {
        let user = ["a", "a", "mqtt-qos", "hark-id", "mqtt-user-x", ""];
        let properties = Properties {
            content_type: Some("text/plain".into()),
            response_topic: Some("re/1".into()),
            correlation_data: Some([0, 255].as_slice().into()),
            is_utf8: true,
            user: user.map(|name| (name.into(), "0".into())).into(),
        };
        let message = Message {
            name: "plant 1/temp".into(),
            qos: Qos::ExactlyOnce,
            retain: true,
            properties: properties.boxed(),
            ..Message::default()
        };
        let expiring = Message {
            expiry_seconds: Some(3),
            ..message.clone()
        };
        let record = expiring.to_record("ann".into(), Timestamp::from_millis(500).unwrap());
        assert_eq!(record.value, Some(Bytes::new()));
        assert!(record.headers.iter().all(|it| it.name != "hark-id"));
        let parsed = ParsedRecord::of(&record).unwrap();
        assert_eq!(parsed.message, message);
        assert_eq!(parsed.publisher.unwrap(), "ann");
        assert_eq!(parsed.expires, Timestamp::from_millis(3500));
    }

    #[test]
    fn a_record_of_another_door_keeps_only_valid_parts() {
        let mut record = Record {
            key: Some("a/b".into()),
            headers: vec![
                header(b"hark-id", Some(b"1")),
                header(b"binary", Some(&[255])),
                header(b"null", Some(b"a\0")),
                header(b"long", Some(&[b'a'; FIELD_BYTES_MAX + 1])),
                header(b"mqtt-response-topic", Some(b"a/#")),
                header(b"empty", None),
                header(b"trace\t", Some(b"1\r\n2")),
                header(b"grown", Some(&[b'\n'; FIELD_BYTES_MAX / 2])),
                header(PAYLOAD_FORMAT, Some(UTF8)),
            ],
            value: Some([255].as_slice().into()),
            ..Record::default()
        };
        let message = ParsedRecord::of(&record).unwrap().message;
        assert_eq!((message.qos, message.retain), (Qos::AtLeastOnce, false));
        let user = vec![
            ("empty".into(), "".into()),
            ("trace\u{FFFD}".into(), "1\u{FFFD}\u{FFFD}2".into()),
        ];
        let expected = Properties {
            user,
            ..Properties::default()
        };
        assert_eq!(message.properties, expected.boxed());
        for key in [None, Some(""), Some("a/+"), Some("a\r")] {
            record.key = key.map(Bytes::from);
            assert!(ParsedRecord::of(&record).is_none(), "{key:?}");
        }
    }
}
