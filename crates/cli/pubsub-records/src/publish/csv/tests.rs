use std::io::Cursor;

use proptest::prelude::*;

use super::*;
use crate::publish::input::Reader;
use crate::publish::testing::{ParsedInput, read_csv};

/// Reads the input whole and byte by byte, which must not matter.
#[track_caller]
fn read(input: impl AsRef<[u8]>) -> ParsedInput {
    let [whole, slowly] = [usize::MAX, 1].map(|size| read_csv(input.as_ref(), size, None));
    assert_eq!(whole, slowly);
    whole
}

#[test]
fn rows_become_objects_and_keep_their_lines() {
    for (input, expected) in [
        ("", ""),
        ("b,a\n", ""),
        (
            "b,a\n007,\n,x",
            r#"2:{"b":"007","a":""} 3:{"b":"","a":"x"}"#,
        ),
        (
            "\u{feff}\"b\";\"a\"\r\n1,5;2\r\n",
            r#"2:{"b":"1,5","a":"2"}"#,
        ),
        (
            "b\ta, c\r1\t2,3\r\r4\t,",
            r#"2:{"b":"1","a, c":"2,3"} 4:{"b":"4","a, c":","}"#,
        ),
        ("b|a\n1|2\n", r#"2:{"b":"1","a":"2"}"#),
        ("b;a, c\n1;2\n", r#"2:{"b":"1","a, c":"2"}"#),
        ("b,a|c\n1,2|3\n", r#"2:{"b":"1","a|c":"2|3"}"#),
        ("sep=;\r\nb;a,c\r\n1;2,3\r\n", r#"3:{"b":"1","a,c":"2,3"}"#),
        ("\u{feff}\"SEP=:\"\nb:a\n1:2", r#"3:{"b":"1","a":"2"}"#),
        (
            "\n;;\nb;a\n \n;\n\"\";\"\"\n1;2\n\n",
            r#"7:{"b":"1","a":"2"}"#,
        ),
        (
            "b,a\n\"x\r\n\ny\",\"\"\"\"\n5\",'\n",
            r#"2:{"b":"x\r\n\ny","a":"\""} 5:{"b":"5\"","a":"'"}"#,
        ),
        ("b,a\n 1 , \"2, 3 \" \n", r#"2:{"b":" 1 ","a":"2, 3 "}"#),
        ("b , a\n1 , 2\n", r#"2:{"b":"1","a":"2"}"#),
        (
            "b,a,,\n1,2,,\n3,4\n",
            r#"2:{"b":"1","a":"2"} 3:{"b":"3","a":"4"}"#,
        ),
        (
            "b,a\n1,2,\n3,4,\n",
            r#"2:{"b":"1","a":"2"} 3:{"b":"3","a":"4"}"#,
        ),
        (",a\n0,x\n", r#"2:{"":"0","a":"x"}"#),
        (
            "a\nx\n\n\"\"\n\"y,z\"",
            r#"2:{"a":"x"} 4:{"a":""} 5:{"a":"y,z"}"#,
        ),
    ] {
        let read = read(input);
        assert_eq!(
            (read.shown().as_str(), read.error),
            (expected, None),
            "{input:?}"
        );
        assert_eq!(read.warnings, [""; 0], "{input:?}");
    }
}

/// An input, the number of rows that are published, and a part of the error.
const REFUSED: [(&[u8], usize, &str); 14] = [
    (
        b"a,b\n1,2\n3\n",
        1,
        "line 3 of the input: it has 1 field, but the header (line 1) has 2",
    ),
    (
        b"a,b\r\"1\r\",2\r3,4,5",
        1,
        "line 4 of the input: it has 3 fields",
    ),
    (
        b"a,b\n1,2\n1,5,\n",
        1,
        "line 3 of the input: it has 3 fields",
    ),
    (
        b"a,b\n1,2\n3,\"4\n5,6\n",
        1,
        "line 3 of the input: the quote in column 2 is never closed",
    ),
    (
        b"a,b\n1,\"2\n3,\"4\"\n",
        0,
        "line 2 of the input: the quote in column 2 is not closed at",
    ),
    (
        b"a,b\n\"1\"x,2\n",
        0,
        "line 2 of the input: the quote in column 1 is closed before",
    ),
    (
        b"a,b\n1,\"\\\"2\\\"\"\n",
        0,
        "line 2 of the input: the quote in column 2 is closed before",
    ),
    (
        b"a,b, a\n1,2,3\n",
        0,
        "columns 1 and 3 of the header are both named 'a'",
    ),
    (
        b"Report,,\na,b,c\n",
        0,
        "line 2 of the input: column 2 has a value, but no name",
    ),
    (
        b"Report\n\na;b\n1;2\n",
        0,
        "line 3 of the input: it has 2 fields separated by ';'",
    ),
    (b"a;b,c\n1;2,3\n", 0, "choose with --csv-separator"),
    (
        b"a,b\n1,\xc3\xbc\n3,\xfc\n",
        1,
        "line 3 of the input: it is not UTF-8",
    ),
    (b"PK\x03\x04", 0, "save it as CSV"),
    (
        b"{\"a\":1,\"b\":2}\n{\"a\":1,\"b\":2}\n",
        0,
        "the input is JSON",
    ),
];

#[test]
fn a_malformed_row_is_refused_after_the_earlier_rows_are_returned() {
    for (input, rows, expected) in REFUSED {
        let read = read(input);
        assert_eq!(read.messages.len(), rows, "{read:?}");
        assert!(
            read.error.as_ref().is_some_and(|it| it.contains(expected)),
            "{read:?}"
        );
    }
}

#[test]
fn windows_1252_is_converted_and_other_encodings_are_refused() {
    let excel =
        read(b"Stra\xdfe;b\r\nx;1\r\n\"5 \x80\";CAF\xc9\xae\r\nSpa\xdf\x85;PER\xda\xae\r\n");
    let expected = r#"2:{"Straße":"x","b":"1"} 3:{"Straße":"5 €","b":"CAFÉ®"} 4:{"Straße":"Spaß…","b":"PERÚ®"}"#;
    assert_eq!(
        (excel.shown().as_str(), excel.warnings.len()),
        (expected, 1)
    );
    for (input, why) in [
        (&b"a\n\xcc\xee\xf1\xea\xe2\xe0\n"[..], "neither"),
        (b"a\n\x81\n", "neither"),
        (b"a\n\xfc\n\xc3\xbc\n", "earlier lines are Windows-1252"),
        (b"a\n\xfc\nIa\xc8\x99i\n", "earlier lines are Windows-1252"),
        (
            b"a\n\xfc\n\xc8\x98tefan\n",
            "earlier lines are Windows-1252",
        ),
        (
            b"a,b\n\xfc,1\n\xfc,Zo\xc3\xab\n",
            "earlier lines are Windows-1252",
        ),
        (b"a,b\nZo\xc3\xab,K\xf6ln\n", "mixes UTF-8"),
    ] {
        assert!(
            read(input).error.is_some_and(|it| it.contains(why)),
            "{why}"
        );
    }
}

#[test]
fn unusual_input_gets_a_warning() {
    let utf_16 = "\u{feff}a\t\u{fc}\r\n1\t2\r\n".encode_utf16();
    let utf_16 = read(Vec::from_iter(utf_16.flat_map(u16::to_le_bytes)));
    assert_eq!(utf_16.shown(), "2:{\"a\":\"1\",\"\u{fc}\":\"2\"}");
    for (read, expected) in [
        (utf_16, "UTF-16"),
        (read("ann,42\nbob,7\n"), "'42' looks like a value"),
        (read("a,b\n1,2\n\u{feff}a,b\n"), "line 3 repeats the header"),
        (read("\"a,b\"\n\"1,2\"\n"), "only one column"),
        (
            read_csv(b"sep=;\na;b\n1;2\n", 9, Some(b',')),
            "only one column",
        ),
    ] {
        assert!(
            read.error.is_none() && read.warnings.concat().contains(expected),
            "{read:?}"
        );
    }
}

#[test]
fn an_endless_row_is_refused_instead_of_buffered() {
    let endless = |start: &'static [u8], byte| {
        let options = LineOptions {
            is_csv: true,
            csv_separator: Some(b','),
            ..LineOptions::default()
        };
        let mut reader = Reader::open(start.chain(std::io::repeat(byte)), options).unwrap();
        reader.next_chunk().unwrap().unwrap_err().message
    };
    assert!(endless(b"a\n\"", b'x').contains("is not closed within"));
    assert!(endless(b"a\n", b',').contains("more than 65536 fields"));

    let input = "n".repeat(CHUNK_BYTES) + &"\n1".repeat(1000);
    let options = LineOptions {
        is_csv: true,
        ..LineOptions::default()
    };
    let mut reader = Reader::open(Cursor::new(input), options).unwrap();
    assert_eq!(reader.next_chunk().unwrap().unwrap().records.len(), 1);
}

proptest! {
    #[test]
    fn any_input_gives_the_same_rows_however_it_is_cut(
        input in "(a|b|[,;\" \r\n]|\u{feff}|sep=){0,24}",
        piece_bytes in 1..5_usize,
    ) {
        let read = |size| read_csv(input.as_bytes(), size, Some(b','));
        let whole = read(usize::MAX);
        prop_assert!(whole.messages.is_sorted_by(|a, b| a.0 < b.0));
        prop_assert_eq!(whole, read(piece_bytes));
    }

    #[test]
    fn quoted_values_round_trip(
        rows in prop::collection::vec(["[ a,;\t\"\r\n\\\\ü]{0,6}", "[ a,;\t\"\r\n]{0,3}x"], 0..6),
        separator in "[,;\t]",
        end in "\r|\n|\r\n",
        piece_bytes in 1..20_usize,
    ) {
        let quoted = |value: &String| {
            if value.contains(['"', '\r', '\n']) || value.contains(&separator) {
                format!("\"{}\"", value.replace('"', "\"\""))
            } else {
                value.clone()
            }
        };
        let mut input = format!("b{separator}a");
        for row in &rows {
            input = input + &end + &row.each_ref().map(quoted).join(&separator);
        }
        let read = read_csv(input.as_bytes(), piece_bytes, None);
        prop_assert_eq!(read.error, None);
        let objects = read.messages.iter().map(|(_, it)| serde_json::from_slice(it).unwrap());
        let objects: Vec<serde_json::Value> = objects.collect();
        let expected = rows.iter().map(|[b, a]| serde_json::json!({"b": b, "a": a}));
        prop_assert_eq!(objects, Vec::from_iter(expected));
    }
}
