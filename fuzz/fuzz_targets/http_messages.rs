//! Fuzzes publish bodies, both a single message and chunked NDJSON. A record's JSON response must be publishable as the
//! same record, and memory must stay proportional to the body.

#![no_main]

use broker::{Delivered, Publish};
use door_http::testing::{read_message, read_messages};
use hark_fuzz::{begin_with, in_proportion};
use http_api::record_answer;
use http_api::{PublishLine, RecordAnswer};
use libfuzzer_sys::fuzz_target;
use model::{Offset, PartitionIndex, Record, TopicName};

begin_with!(|| {
    let lines = [
        r#"{"topic":"t","message":"a message","key":"k","headers":{"a":"b","c":[null,"d",{"base64":"/w=="}]}}"#,
        r#"{"message":{"a":[1.0,"\u00fc"]},"key":7,"partition":3.0,"timestamp":1700000000000}"#,
        r#"{"message":"/w==","message_encoding":"base64","key":"aw==","key_encoding":"base64"}"#,
    ];
    let many = lines.join("\n");
    // Many values for one header with a long name.
    let values = vec!["null"; 250].join(",");
    let of_one_header = format!(
        r#"{{"message":"","headers":{{"{}":[{values}]}}}}"#,
        "n".repeat(2000)
    );
    lines
        .into_iter()
        .chain([many.as_str(), of_one_header.as_str()])
        .map(|text| text.as_bytes().to_vec())
        .collect()
});

fuzz_target!(|input: &[u8]| {
    let topic: TopicName = "t".parse().unwrap();
    let one = in_proportion(input, || read_message(input));
    let (many, fault) = in_proportion(input, || read_messages(&topic, input, usize::MAX));
    if let Some((first, rest)) = input.split_first() {
        let piece_bytes = usize::from(*first);
        let whole = read_messages(&topic, rest, usize::MAX);
        let pieces = read_messages(&topic, rest, piece_bytes);
        assert_eq!(records(&pieces.0), records(&whole.0));
        assert_eq!(pieces.1, whole.1);
    }
    // A single message is also valid NDJSON, unless it contains newlines.
    if let Some(one) = one.filter(|one| one.topic == topic && !input.contains(&b'\n')) {
        assert_eq!(fault, None);
        assert_eq!(records(&many), records(std::slice::from_ref(&one)));
    }
    for (partition, record) in records(&many) {
        let again = published_again(record);
        let (again, fault) = read_messages(&topic, &again, usize::MAX);
        assert_eq!(fault, None);
        assert_eq!(records(&again), [(None, record)], "of {partition:?}");
    }
});

fn records(publishes: &[Publish]) -> Vec<(Option<PartitionIndex>, &Record)> {
    let of = |publish: &'_ Publish| publish.partition;
    let each = publishes
        .iter()
        .flat_map(|publish| publish.records.iter().map(move |it| (of(publish), it)));
    each.collect()
}

/// Returns an NDJSON line that republishes the record as a reader would receive it.
fn published_again(record: &Record) -> Vec<u8> {
    let delivered = Delivered {
        partition: PartitionIndex(0),
        offset: Offset::ZERO,
        record: record.clone(),
    };
    let answer = serde_json::to_string(&record_answer(&delivered)).unwrap();
    let answer: RecordAnswer<'_> = serde_json::from_str(&answer).unwrap();
    let line = PublishLine {
        message: answer.message,
        key: answer.key,
        headers: answer.headers,
        timestamp: record.timestamp.map(|_| answer.timestamp),
        message_encoding: answer.message_encoding,
        key_encoding: answer.key_encoding,
        ..PublishLine::default()
    };
    serde_json::to_vec(&line).unwrap()
}
