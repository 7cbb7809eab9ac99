//! Conversions for records, receipts, gaps and cursors.

use std::borrow::Cow;
use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use broker::{Assignment, Delivered, Gap, GapReason, MultiCursor, PartitionOutage, set_id};
use bytes::Bytes;
use http_api::{
    Base64, BatchReceipt, Encoding, GapAnswer, HeaderValue, Headers, PublishLine, PublishRequest,
    Receipt, RecordAnswer, SocketFrame, UnavailableAnswer, record_answer,
};
use model::{Header, Record, Timestamp, TopicName};
use wire::cursor::Cursor;

use super::mode_name;
use crate::error::HttpError;

pub(crate) fn request_record(request: PublishRequest) -> Result<Record, HttpError> {
    let key = request
        .key
        .map(|key| decode("key", Bytes::from(key), request.key_encoding));
    let message = request.message;
    let value = message.map(|text| decode("message", Bytes::from(text), request.message_encoding));
    let mut record = Record {
        key: key.transpose()?,
        value: value.transpose()?,
        headers: headers(request.headers)?,
        timestamp: timestamp(request.timestamp)?,
    };
    set_id(&mut record, request.id.map(Bytes::from))?;
    Ok(record)
}

/// Converts an NDJSON line to a record. Strings that the line borrows from `block` become slices of it, without a copy.
pub(crate) fn line_record(line: PublishLine<'_>, block: &Bytes) -> Result<Record, HttpError> {
    let field = |name, text: Option<Cow<'_, str>>, encoding| {
        text.map(|text| decode(name, bytes_of(text, block), encoding))
            .transpose()
    };
    let mut record = Record {
        key: field("key", line.key, line.key_encoding)?,
        value: field("message", line.message, line.message_encoding)?,
        headers: headers(line.headers)?,
        timestamp: timestamp(line.timestamp)?,
    };
    set_id(&mut record, line.id.map(|id| bytes_of(id, block)))?;
    Ok(record)
}

fn bytes_of(text: Cow<'_, str>, block: &Bytes) -> Bytes {
    match text {
        // An empty string may point outside `block`, so do not derive a slice from its address.
        Cow::Borrowed("") => Bytes::new(),
        Cow::Borrowed(text) => block.slice_ref(text.as_bytes()),
        Cow::Owned(text) => Bytes::from(text),
    }
}

pub(crate) fn decode(field: &str, bytes: Bytes, encoding: Encoding) -> Result<Bytes, HttpError> {
    match encoding {
        Encoding::Utf8 => Ok(bytes),
        Encoding::Base64 => STANDARD.decode(&bytes).map(Bytes::from).map_err(|_| {
            HttpError::invalid_request(format!("{field} is not base64 (standard alphabet, padded)"))
        }),
    }
}

/// Flattens JSON headers into record headers. Headers with the same name share one allocation for it.
pub(crate) fn headers(headers: Headers) -> Result<Vec<Header>, HttpError> {
    let mut all = Vec::new();
    for (name, values) in headers.0 {
        let name = Bytes::from(name);
        for value in values {
            let value = match value {
                HeaderValue::Text(text) => Some(Bytes::from(text)),
                HeaderValue::Bytes(Base64 { base64 }) => {
                    Some(decode("a header", Bytes::from(base64), Encoding::Base64)?)
                }
                HeaderValue::Null => None,
            };
            let name = name.clone();
            all.push(Header { name, value });
        }
    }
    Ok(all)
}

fn timestamp(millis: Option<i64>) -> Result<Option<Timestamp>, HttpError> {
    let one = |millis| {
        Timestamp::from_millis(millis).ok_or_else(|| {
            HttpError::invalid_request("a timestamp is not negative: milliseconds since 1970")
        })
    };
    millis.map(one).transpose()
}

pub(crate) fn receipt(topic: &TopicName, receipt: &broker::Receipt) -> Receipt {
    Receipt {
        topic: topic.to_string(),
        partition: receipt.partition.0,
        offset: receipt.offset.get(),
        timestamp: receipt.timestamp.as_millis(),
        mode: mode_name(receipt.mode),
        epoch: receipt.leader_epoch.0,
        copies: receipt.copies,
        nodes: receipt.nodes.iter().map(|node| node.0).collect(),
        duplicate: receipt.duplicate,
        version: None,
    }
}

pub(crate) fn batch_receipt(
    topic: &TopicName,
    of_batch: &broker::Receipt,
    records: u32,
    partition_count: Option<u32>,
) -> BatchReceipt {
    let last = u64::from(records).saturating_sub(1);
    BatchReceipt {
        receipt: receipt(topic, of_batch),
        last_offset: of_batch.offset.saturating_add(last).get(),
        partition_count,
    }
}

pub(crate) fn gap_answer(gap: &Gap) -> GapAnswer {
    GapAnswer {
        topic: None,
        partition: gap.partition.0,
        from: gap.from.get(),
        to: gap.to.get(),
        reason: Cow::Borrowed(match gap.reason {
            GapReason::Deleted => "deleted",
            GapReason::Damaged => "damaged",
        }),
    }
}

/// Returns the JSON of a streamed record. Only a stream of several topics names the `topic`.
pub(crate) fn popped_record<'a>(
    topic: Option<&'a TopicName>,
    record: &'a Delivered,
) -> RecordAnswer<'a> {
    RecordAnswer {
        topic: topic.map(|name| name.as_str().into()),
        ..record_answer(record)
    }
}

pub(crate) fn popped_gap(topic: Option<&TopicName>, gap: &Gap) -> GapAnswer {
    GapAnswer {
        topic: topic.map(TopicName::to_string),
        ..gap_answer(gap)
    }
}

pub fn unavailable(partitions: &[PartitionOutage]) -> Vec<UnavailableAnswer> {
    Vec::from_iter(partitions.iter().map(|it| unavailable_answer(None, it)))
}

pub(crate) fn unavailable_in(
    partitions: &[(TopicName, PartitionOutage)],
) -> Vec<UnavailableAnswer> {
    let answer = |(topic, it): &(TopicName, _)| unavailable_answer(Some(topic), it);
    partitions.iter().map(answer).collect()
}

pub(crate) fn unavailable_frame(
    partitions: &[(Option<TopicName>, PartitionOutage)],
) -> SocketFrame<'static> {
    let answer = |(topic, it): &(Option<_>, _)| unavailable_answer(topic.as_ref(), it);
    let unavailable = partitions.iter().map(answer).collect();
    SocketFrame::Unavailable {
        unavailable,
        cursor: None,
    }
}

fn unavailable_answer(topic: Option<&TopicName>, it: &PartitionOutage) -> UnavailableAnswer {
    UnavailableAnswer {
        topic: topic.map(TopicName::to_string),
        partition: it.partition.0,
        node: it.node.map(|node| node.0),
        reason: broker::with_node_names(&it.reason),
    }
}

pub(crate) fn assignment(assignment: &Assignment) -> BTreeMap<String, Vec<u32>> {
    by_topic(&assignment.partitions)
}

pub(super) fn by_topic(
    partitions: &[(TopicName, Vec<model::PartitionIndex>)],
) -> BTreeMap<String, Vec<u32>> {
    let mut map = BTreeMap::new();
    for (topic, indexes) in partitions {
        map.insert(topic.to_string(), indexes.iter().map(|it| it.0).collect());
    }
    map
}

pub(crate) fn cursor(text: &str) -> Result<Cursor, HttpError> {
    Ok(door::parse_cursor(text)?)
}

pub(crate) fn multi_cursor(text: &str) -> Result<MultiCursor, HttpError> {
    Ok(text.parse::<MultiCursor>()?)
}

#[cfg(test)]
mod tests {
    use http_api::{RecordAnswer, record_answer};
    use model::{Delivered, Offset, PartitionIndex};

    use super::*;

    fn line(text: &'static str) -> Result<Record, HttpError> {
        let block = Bytes::from_static(text.as_bytes());
        let line: PublishLine<'_> = serde_json::from_slice(&block).unwrap();
        line_record(line, &block)
    }

    #[test]
    fn an_ndjson_line_becomes_a_record_without_copying() {
        let block = Bytes::from(r#"{"message":"hello","key":"","headers":{"a":null}}"#);
        let line: PublishLine<'_> = serde_json::from_slice(&block).unwrap();
        let record = line_record(line, &block).unwrap();
        let value = record.value.unwrap();
        assert!(
            block.as_ptr_range().contains(&value.as_ptr()),
            "the message was copied"
        );
        assert_eq!(
            (&value[..], record.key),
            (&b"hello"[..], Some(Bytes::new()))
        );
        assert_eq!(
            record.headers,
            [Header {
                name: "a".into(),
                value: None
            }]
        );
    }

    #[test]
    fn values_of_one_header_share_its_name() {
        let record = line(r#"{"message":"","headers":{"n":["a",null],"m":"b","l":[]}}"#).unwrap();
        let names = record.headers.iter().map(|header| &header.name[..]);
        assert_eq!(names.collect::<Vec<_>>(), [b"n", b"n", b"m"]);
        let [first, second, _] = record.headers.as_slice() else {
            panic!("there are three headers");
        };
        assert_eq!(first.name.as_ptr(), second.name.as_ptr());
    }

    #[test]
    fn invalid_record_fields_are_refused() {
        let cases = [
            r#"{"message":"!","message_encoding":"base64"}"#,
            r#"{"message":"","key":"AA=","key_encoding":"base64"}"#,
            r#"{"message":"","timestamp":-1}"#,
            r#"{"message":"","headers":{"h":{"base64":"x"}}}"#,
        ];
        for text in cases {
            assert_eq!(
                line(text).unwrap_err().body().code,
                "invalid_request",
                "{text}"
            );
        }
    }

    #[test]
    fn binary_fields_survive_a_json_round_trip() {
        let record = Record {
            key: Some(Bytes::from_static(b"\xff")),
            value: Some(Bytes::from_static(b"\0\xfe")),
            headers: vec![Header {
                name: "h".into(),
                value: Some(Bytes::from_static(b"\x80")),
            }],
            timestamp: Timestamp::from_millis(5),
        };
        let delivered = Delivered {
            partition: PartitionIndex(1),
            offset: Offset::new(2).unwrap(),
            record: record.clone(),
        };
        let json = serde_json::to_string(&record_answer(&delivered)).unwrap();
        expect_test::expect![[r#"{"partition":1,"offset":2,"timestamp":5,"key":"/w==","message":"AP4=","headers":{"h":{"base64":"gA=="}},"key_encoding":"base64","message_encoding":"base64","version":"AAAAAAAAAAKnIey8sDDG"}"#]]
            .assert_eq(&json);
        let answer: RecordAnswer<'_> = serde_json::from_str(&json).unwrap();
        let again = PublishLine {
            message: answer.message,
            key: answer.key,
            headers: answer.headers,
            timestamp: Some(answer.timestamp),
            message_encoding: answer.message_encoding,
            key_encoding: answer.key_encoding,
            ..PublishLine::default()
        };
        assert_eq!(line_record(again, &Bytes::new()).unwrap(), record);
    }
}
