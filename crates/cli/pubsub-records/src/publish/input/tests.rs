use std::io::Cursor;

use terminal::text::joined;

use super::*;
use crate::publish::fields::FieldNames;
use crate::publish::testing::{read_input, read_lines};

/// Returns the messages joined by `|`, and the warnings and errors.
fn published(input: &[u8], line_options: LineOptions) -> (String, String) {
    let read = read_input(input, usize::MAX, line_options);
    let messages = read
        .messages
        .iter()
        .map(|(_, it)| String::from_utf8_lossy(it));
    let error = read.error.map(|why| format!("! {why}")).unwrap_or_default();
    (joined(messages, "|"), error + &read.warnings.join("; "))
}

#[test]
fn the_input_format_is_detected() {
    // Columns: the input, its messages, and part of the expected warning.
    let cases: &[(&str, &str, &str)] = &[
        ("a\nb\n", "a|b", ""),
        ("\n\na\n", "||a", ""),
        (
            "[\n {\"a\": 1},\n {\"a\": 2}\n]\n",
            "{\"a\":1}|{\"a\":2}",
            "JSON over several",
        ),
        (
            "\u{feff}[{\"a\": 1},\r\n {\"a\": 2}]",
            "{\"a\":1}|{\"a\":2}",
            "JSON over several",
        ),
        (
            "{\n \"a\": 1\n}\n{\n \"a\": 2\n}\n",
            "{\"a\":1}|{\"a\":2}",
            "JSON over several",
        ),
        ("\n{\n}\n", "{}", "JSON over several"),
        ("{\"a\": 1}\n{\"a\": 2}\n", "{\"a\": 1}|{\"a\": 2}", ""),
        ("[1, 2]\n[3]\n", "[1, 2]|[3]", ""),
        ("[{\"a\": 1}, {}]\n", "[{\"a\": 1}, {}]", "one line"),
        ("[1]", "[1]", ""),
        ("[INFO] a\n[INFO] b\n", "[INFO] a|[INFO] b", ""),
        ("[main]\na = 1\n", "[main]|a = 1", ""),
        (
            "{\n  color: red\n}\n",
            "{|  color: red|}",
            "each line is a message",
        ),
        ("[\n 1,\n 2\n", "1|2", "! line 4 of the input"),
        ("[\n {},\n {'a': 1}]", "", "! line 3 of the input"),
        (
            "<?xml version='1.0'?>\n<a/>\n",
            "<?xml version='1.0'?>|<a/>",
            "XML",
        ),
        ("[[1,\n 2]]\n", "[1,2]", "JSON over several"),
        ("{", "{", ""),
        ("[\r{},\r{}\r]\r", "{}|{}", "JSON over several"),
        ("# a\n[\n]\n", "# a|[|]", "line 2 begins JSON"),
        ("{}\n{\n}\n", "{}|{|}", "line 2 begins JSON"),
        ("", "", ""),
        ("\"a\"\n1\n", "\"a\"|1", ""),
    ];
    for &(input, messages, output) in cases {
        let (found, message) = published(input.as_bytes(), LineOptions::default());
        assert_eq!(found, messages, "{input:?}: {message}");
        assert!(
            message.contains(output) && message.is_empty() == output.is_empty(),
            "{input:?}: {message}"
        );
    }
}

#[test]
fn utf_16_is_converted_and_invalid_utf_8_is_reported() {
    let utf_16 = |text: &str| Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
    let cases = [
        (utf_16("\u{feff}a\u{fc}\r\nb\r\n"), "a\u{fc}|b", "is UTF-16"),
        (utf_16("[\n1,\n2]"), "1|2", "is UTF-16"),
        (
            b"a\nb\xfc\nc\xfc\n".to_vec(),
            "a|b\u{fffd}|c\u{fffd}",
            "line 2 is not UTF-8",
        ),
        (b"[\n\"\xfc\"\n]".to_vec(), "", "! line 2 of the input"),
        (b"\x1f\x8b\x08".to_vec(), "", "gzip"),
    ];
    for (input, messages, output) in cases {
        let (found, message) = published(&input, LineOptions::default());
        assert_eq!(found, messages, "{input:?}: {message}");
        assert!(message.contains(output), "{input:?}: {message}");
        let raw = LineOptions {
            is_raw: true,
            ..LineOptions::default()
        };
        let lines = input.split(|byte| *byte == b'\n').count();
        let (found, message) = published(&input, raw);
        assert!(
            found.split('|').count() + 1 >= lines && message.is_empty(),
            "{message}"
        );
    }
}

#[test]
fn a_large_array_is_not_held_in_memory() {
    let element = format!("{{\"text\": \"{}\"}},\n", "x".repeat(1000));
    let input = format!("[\n{}{{}}]", element.repeat(2000));
    let mut reader = Reader::open(Cursor::new(input), LineOptions::default()).unwrap();
    let mut chunks = Vec::new();
    while let Some(chunk) = reader.next_chunk() {
        chunks.push(chunk.unwrap().records.len());
    }
    assert_eq!(chunks.iter().sum::<usize>(), 2001);
    assert!(chunks.iter().all(|chunk| *chunk < 100), "{chunks:?}");
}

#[test]
fn interactive_input_is_not_held_back() {
    // A chain returns its parts in separate reads, like a terminal.
    for typed in ["a\n", "{\"a\":1}\n", "\n", "[1, 2]\n", "[\n1,\n"] {
        let (first, second) = typed.split_at(typed.find('\n').unwrap() + 1);
        let input = first
            .as_bytes()
            .chain(second.as_bytes())
            .chain(&b"2,\n"[..]);
        let mut reader = Reader::open(input, LineOptions::default()).unwrap();
        let chunk = reader.next_chunk().unwrap().unwrap();
        assert_eq!(chunk.records.len(), 1, "{typed:?}");
    }
}

#[test]
fn blank_lines_and_carriage_returns_depend_on_the_format() {
    for (input, expected) in [
        ("\n{}\n\n \r\n[1]\n\n", "2:{} 5:[1]"),
        ("{}\r\r{}\r", "1:{} 3:{}"),
        ("{}\r{}\n\u{feff}{}\r\n", "1:{} 2:{} 3:{}"),
        ("{}\na\rb\n\n", "1:{} 2:a\rb 3:"),
        ("a\r\rb\r", "1:a 2: 3:b"),
        ("a\rb\rc", "1:a 2:b 3:c"),
        ("a\rb\rc\n\nd", "1:a\rb\rc 2: 3:d"),
        ("a\rb", "1:a\rb"),
        ("[\r{},\r\r{\r}\r]", "2:{} 4:{}"),
        ("[\r\n1,\r\n\r\n2]", "2:1 4:2"),
    ] {
        let read = read_lines(input.as_bytes(), usize::MAX);
        assert_eq!(
            (read.shown().as_str(), read.error),
            (expected, None),
            "{input:?}"
        );
    }
}

#[test]
fn options_that_need_content_skip_every_blank_line() {
    let with_id = LineOptions {
        fields: FieldNames {
            id: Some("id".to_owned()),
            key: None,
        },
        ..LineOptions::default()
    };
    let with_key = LineOptions {
        key_separator: Some(b":".to_vec()),
        ..LineOptions::default()
    };
    for end in ["\n", "\r\n", "\r"] {
        for (options, line) in [(&with_id, "{}"), (&with_key, "k:{}")] {
            let input = ["", line, "", " ", line, "", ""].join(end);
            for piece_bytes in [1, usize::MAX] {
                let read = read_input(input.as_bytes(), piece_bytes, options.clone());
                assert_eq!(
                    (read.shown().as_str(), read.error),
                    ("2:{} 5:{}", None),
                    "{input:?}"
                );
            }
        }
    }
}
