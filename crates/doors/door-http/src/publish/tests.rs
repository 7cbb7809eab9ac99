use bytes::Bytes;
use model::PartitionIndex;

use super::lines::{Chunk, LineBuffer};
use crate::error::HttpError;

fn parse(text: &str) -> (Chunk, Option<String>) {
    let block = Bytes::copy_from_slice(text.as_bytes());
    let mut chunk = Chunk::new(10);
    let extended = chunk.extend(&block, &"t".parse().unwrap(), Default::default());
    let fault = extended.err().map(HttpError::into_body);
    let fault = fault.map(|it| format!("{} line {}: {}", it.code, it.line.unwrap(), it.message));
    (chunk, fault)
}

#[test]
fn lines_become_records_by_partition() {
    let (chunk, fault) = parse(
        "{\"message\":\"a\"}\n\n  {\"message\":\"b\",\"topic\":\"t\"}\r\n{\"message\":\"long one\",\"partition\":3}",
    );
    assert_eq!(fault, None);
    assert_eq!((chunk.next_line(), chunk.largest_line()), (14, 13));
    let counts: Vec<_> = chunk.records.iter().map(|(p, r)| (*p, r.len())).collect();
    assert_eq!(counts, [(None, 2), (Some(PartitionIndex(3)), 1)]);
}

#[test]
fn integer_fields_of_a_line_accept_whole_floats() {
    let (chunk, fault) = parse("{\"message\":{\"a\": 1.0},\"partition\":3.0,\"timestamp\":1.7e12}");
    assert_eq!(fault, None);
    let record = &chunk.records[&Some(PartitionIndex(3))][0];
    assert_eq!(record.value.as_deref(), Some(&b"{\"a\":1.0}"[..]));
    assert_eq!(record.timestamp.unwrap().as_millis(), 1_700_000_000_000);
}

#[test]
fn an_invalid_line_is_reported_and_ends_the_chunk() {
    let syntax = "invalid_json";
    let content = "invalid_request";
    let wrong_type = r#"invalid type: string "1", expected a whole number"#;
    let cases = [
        (
            r#"{"message":"#,
            syntax,
            "EOF while parsing a value at column 11",
        ),
        ("null", content, ""),
        (r#"{"message":"b"} x"#, syntax, "trailing characters"),
        (r#"{"message":"b","topic":"u"}"#, content, "'topic'"),
        (r#"{"message":"b","colour":1}"#, content, "unknown field"),
        (r#"{"message":"b","partition":"1"}"#, content, wrong_type),
    ];
    for (bad, code, message) in cases {
        for end in ["", "\n"] {
            let (chunk, fault) = parse(&format!("{{\"message\":\"a\"}}\n{bad}{end}"));
            assert_eq!(chunk.next_line(), 11, "{bad}");
            let fault = fault.unwrap();
            let expected = format!("{code} line 11: {message}");
            assert!(fault.starts_with(&expected), "{bad}{end}: {fault}");
        }
    }
}

#[test]
fn lines_are_reassembled_across_chunk_boundaries() {
    let text = b"one\ntwo\n\nthree";
    for size in 1..=text.len() {
        let mut buffer = LineBuffer::default();
        let mut taken = Vec::new();
        for piece in text.chunks(size) {
            buffer.push(piece);
            let block = buffer.take();
            assert!(block.is_empty() || block.ends_with(b"\n"));
            taken.extend_from_slice(&block);
        }
        assert_eq!((buffer.ready(), buffer.unfinished()), (0, 5));
        taken.extend_from_slice(&buffer.take_rest());
        assert_eq!(taken, text);
    }
}

#[test]
fn whole_lines_are_counted() {
    let mut buffer = LineBuffer::default();
    buffer.push(b"a\nb\nc");
    assert_eq!(
        (buffer.whole_lines(), buffer.ready(), buffer.unfinished()),
        (2, 4, 1)
    );
}
