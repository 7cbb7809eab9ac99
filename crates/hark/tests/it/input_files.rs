//! `hark pub` with CSV and NDJSON as people save them. The unit tests of `pubsub` cover the forms of these formats.

use std::fs;
use std::io::Write as _;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::support::{Node, finish, node, piped, run, run_with_input, until_acknowledged};

const PEOPLE: &str = "\u{feff}id;city;note\r\n1;Ulm;\"a\r\nb\"\r\n\r\n2;Rome;1,5\r\n";
const PEOPLE_AS_JSON: &str = concat!(
    "Ulm {\"id\":\"1\",\"city\":\"Ulm\",\"note\":\"a\\r\\nb\"}\n",
    "Rome {\"id\":\"2\",\"city\":\"Rome\",\"note\":\"1,5\"}\n"
);

fn command(node: &Node, line: &str) -> Command {
    node.hark(line)
}

fn stored(node: &Node, options: &str) -> String {
    let mut read = command(node, &format!("sub --from earliest {options}"));
    run(read.args(["--key-separator", " "])).exits(0).stdout
}

#[test]
fn rows_get_their_keys_and_ids_and_the_acks_file_counts_lines() {
    let (data, node) = node();
    fs::write(data.path().join("people.csv"), PEOPLE).unwrap();
    let line = "pub t --csv --file people.csv --key-field city --id-field id --acks-file acks";
    for _ in 0..2 {
        let answer = run(command(&node, line).current_dir(data.path())).exits(0);
        answer.prints("published 2 rows");
    }
    assert_eq!(stored(&node, "t --until end"), PEOPLE_AS_JSON);
    let acks = fs::read_to_string(data.path().join("acks")).unwrap();
    assert_eq!(acks, "1 3\n4 5\n".repeat(2));
}

#[test]
fn rows_can_be_sealed_and_delayed() {
    let (data, node) = node();
    let key = data.path().join("key").display().to_string();
    node.ok(&["key", "new", &key]);
    for (topic, more) in [("now", ""), ("later", " --delay 1ms")] {
        let line = format!("pub {topic} --csv --key-field city -H a=b --seal {key}{more}");
        run_with_input(&mut command(&node, &line), PEOPLE).exits(0);
        let read = stored(&node, &format!("{topic} -n 2 -t 30 --open {key}"));
        assert_eq!(read, PEOPLE_AS_JSON);
    }
}

#[test]
fn rows_from_a_pipe_are_published_as_they_arrive() {
    let (data, node) = node();
    let acks = data.path().join("acks");
    let mut publish = command(&node, "pub t --csv --acks-file");
    let mut child = piped(publish.arg(&acks).stdin(Stdio::piped()));
    let mut input = child.stdin.take().unwrap();
    for (text, lines) in [("a;b\r1;2\r", 2), ("3;4\r", 3)] {
        input.write_all(text.as_bytes()).unwrap();
        until_acknowledged(&acks, lines);
    }
    drop(input);
    finish(child).exits(0).prints("published 2 rows");
}

#[test]
fn a_file_with_a_wrong_encoding_is_refused_before_its_first_row() {
    let (data, node) = node();
    node.ok("topic create t");
    let path = data.path().join("names.csv");
    let rows = "name\n".to_owned() + &"Jos\u{e9}\n".repeat(50_000);
    fs::write(&path, [rows.as_bytes(), b"Ren\xe9\n"].concat()).unwrap();
    let named = run(command(&node, "pub t --csv --file").arg(&path));
    named.exits(5).warns("line 50002");
    let mut redirected = command(&node, "pub t --csv");
    let redirected = run(redirected.stdin(fs::File::open(&path).unwrap()));
    redirected.exits(5).warns("line 50002");
    assert_eq!(stored(&node, "t --until end"), "");
}

#[test]
fn options_that_conflict_with_csv_are_refused() {
    let (_data, node) = node();
    for (options, code, cause) in [
        ("--csv people.csv", 2, "--file"),
        ("--csv --raw", 2, "--raw"),
        ("--csv --id a", 2, "--id-field"),
        ("--csv --key-separator :", 2, "--key-field"),
        ("--csv-separator ;", 2, "needs --csv"),
        ("--csv --csv-separator ;;", 2, "one ASCII character"),
        (
            "--csv --key-field town",
            5,
            "no column 'town' for --key-field; it has 'id', 'city', 'note'",
        ),
    ] {
        let mut publish = command(&node, &format!("pub t {options}"));
        let input = if code == 2 { "" } else { PEOPLE };
        run_with_input(&mut publish, input).exits(code).warns(cause);
    }
}

#[test]
fn a_refused_line_is_named_after_blank_lines_with_any_line_end() {
    let (_data, node) = node();
    let lines = [
        r#"{"id":"a"}"#,
        "",
        r#"{"id":"b"}"#,
        " ",
        r#"{"id":null}"#,
        "",
        r#"{"id":"c"}"#,
        "",
    ];
    for (topic, end) in [("lf", "\n"), ("crlf", "\r\n"), ("cr", "\r")] {
        let publish = |options: &str| {
            let mut publish = command(&node, &format!("pub {topic} --output json {options}"));
            let answer = run_with_input(&mut publish, &lines.join(end)).exits(5);
            answer.warns("line 5 of the input: the field 'id' is null");
            serde_json::from_str::<Value>(&answer.stdout).unwrap()
        };
        let summary = publish("--id-field id");
        assert_eq!(
            (&summary["lines"], &summary["missing"]),
            (&json!(2), &json!(2))
        );
        assert_eq!(summary["missing_lines"], json!([[5, 7]]));
        let summary = publish("--key-field id --delay 1h");
        assert_eq!(summary, json!({"topic": topic, "lines": 2, "last_line": 3}));
    }
}

#[test]
fn an_oversized_message_is_named_by_its_line() {
    let (_data, node) = node();
    node.ok("topic create t --max-message-bytes 500B");
    let large = "x".repeat(600);
    for (options, input) in [
        ("--csv", format!("a\n\n1\n{large}\n2\n")),
        ("--csv --delay 1h", format!("a\n\n1\n{large}\n2\n")),
        ("--key k", format!("[\n1,\n\n\"{large}\"\n]")),
    ] {
        let mut publish = command(&node, &format!("pub t {options}"));
        run_with_input(&mut publish, &input)
            .exits(5)
            .warns("line 4 of the input");
    }
}
