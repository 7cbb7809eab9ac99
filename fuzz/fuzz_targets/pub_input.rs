//! Fuzzes the input of `hark pub`: lines, NDJSON, multi-line JSON and CSV. Line numbers must ascend, and with a given
//! separator, rows must not depend on how the input is cut into reads.

#![no_main]

use std::collections::BTreeMap;

use hark_fuzz::begin_with;
use libfuzzer_sys::fuzz_target;
use pubsub_records::publish::testing::{read_csv, read_lines};

begin_with!(|| {
    let inputs = [
        "\x03\u{feff}a,b\r\n1,\"x\r\n\"\"y\"\"\"\r\n\r\n2, \"z\" \r\n",
        "\x01sep=;\ra;b;\r1,5;2;\r",
        "\x07{\"a\":\"\\\"}\"}\r\r{\"b\":[1]}\r\n",
        "\x02[\n{\"a\":1},\r2\n]",
    ];
    inputs.map(|text| text.as_bytes().to_vec()).into()
});

fuzz_target!(|input: &[u8]| {
    let Some((&piece_bytes, input)) = input.split_first() else {
        return;
    };
    let piece_bytes = usize::from(piece_bytes);
    let lines = read_lines(input, piece_bytes).messages;
    assert!(lines.is_sorted_by_key(|(line, _)| *line));

    let rows = read_csv(input, piece_bytes, None).messages;
    assert!(rows.is_sorted_by(|a, b| a.0 < b.0));
    for (_, row) in rows {
        serde_json::from_slice::<BTreeMap<String, String>>(&row).unwrap();
    }

    let [whole, pieces] = [usize::MAX, piece_bytes].map(|size| read_csv(input, size, Some(b',')));
    assert_eq!(whole.error.is_some(), pieces.error.is_some());
    // Broken UTF-16 fails a whole read, and so hides a varying number of rows.
    assert!(whole.error.is_some() || whole == pieces);
});
