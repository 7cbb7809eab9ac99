//! Every limit error names the setting that raises the limit, or says that the limit is fixed.

use std::fs;

use broker::{AccessError, GroupError, PublishError, TopicError};
use listener::LimitError;
use serde_json::Value;
use sorted::SortedSet;

use crate::advice::http;
use crate::support::node;

const FIXED: &str = "the limit is fixed";
const MEMORY: &str = "more memory";

/// An error code, its message, and the remedy that the message must name.
type Refusal = (String, String, &'static str);

#[test]
fn every_limit_names_its_setting() {
    let refusals = [provoked(), of_the_broker(), of_the_listener()].concat();
    for (code, message, remedy) in &refusals {
        assert!(message.contains(remedy), "{code}: {message}");
    }
    let covered: SortedSet<&str> = refusals.iter().map(|(code, ..)| code.as_str()).collect();
    let codes = codes_of_limits();
    assert!(codes.len() >= 11, "{codes:?}");
    for code in codes {
        assert!(covered.contains(code.as_str()), "add a row for {code}");
    }
}

/// Returns the codes in the manual whose name or status stands for a limit.
fn codes_of_limits() -> Vec<String> {
    let pages = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/errors"));
    let codes = pages.unwrap().filter_map(|page| {
        let path = page.unwrap().path();
        let code = path.file_stem()?.to_str()?;
        let text = fs::read_to_string(&path).ok()?;
        let by_name =
            ["too_", "limit", "full", "busy", "timeout", "quota"].map(|it| code.contains(it));
        let by_status = [408, 413, 429].map(|it| text.contains(&format!("HTTP status {it}")));
        (by_name.contains(&true) || by_status.contains(&true)).then(|| code.to_owned())
    });
    codes.collect()
}

fn provoked() -> Vec<Refusal> {
    let (_data, node) = node();
    node.ok("topic create t --max-message-bytes 1KiB");
    let large = "x".repeat(2000);
    let deep = "[".repeat(100);
    let rows = [
        ("/topics/t/records", large.as_str(), "--max-message-bytes"),
        ("/publish", &deep, FIXED),
        ("/admin/topics?name=a&partitions=99999", "", FIXED),
        (
            "/admin/topics?name=a&replication_factor=2",
            "",
            "--replication-factor",
        ),
        (
            "/admin/topics",
            r#"{"name":"a","config":{"segment_bytes":1}}"#,
            "segment_bytes",
        ),
        (
            "/poll?topic=t&group=g&consumer=c&session_timeout_ms=1",
            "",
            "session_timeout_ms",
        ),
    ];
    let refusals = rows.map(|(target, body, remedy)| {
        let answer = http(&node.url, "POST", target, body.as_bytes());
        let body: Value = serde_json::from_str(answer.split_once("\r\n\r\n").unwrap().1).unwrap();
        let field = |name: &str| body["error"][name].as_str().unwrap().to_owned();
        (field("code"), field("message"), remedy)
    });
    refusals.into()
}

/// Returns broker errors that would take too long to provoke.
fn of_the_broker() -> Vec<Refusal> {
    macro_rules! rows {
        ($($error:expr => $remedy:expr,)*) => {
            vec![$(($error.code().to_string(), $error.to_string(), $remedy)),*]
        };
    }
    rows! {
        TopicError::TooMany(broker::LimitExceeded::AwaitedSubscriptions) => FIXED,
        TopicError::TooManyTopics(broker::LimitExceeded::fixed("")) => FIXED,
        TopicError::Full => "--retention",
        PublishError::Full => "--retention",
        PublishError::TopicFull { bytes_max: 1 } => "retention_bytes",
        GroupError::Limit(broker::LimitExceeded::Groups) => FIXED,
        GroupError::SessionTimeout => "--session-timeout",
        AccessError::Limit(broker::LimitExceeded::Tokens) => FIXED,
        AccessError::TooManyLogins => FIXED,
    }
}

fn of_the_listener() -> Vec<Refusal> {
    let rows = [
        ("busy", LimitError::RequestMemory(1), MEMORY),
        ("busy", LimitError::AnswerMemory, MEMORY),
        ("busy", LimitError::TooSlow, "smaller parts"),
        ("body_timeout", LimitError::BodyTimeout, FIXED),
        ("body_too_large", LimitError::BodyTooLarge(1), FIXED),
        ("body_too_large", LimitError::ExpandsTooMuch(1), FIXED),
        (
            "too_many_connections",
            LimitError::Connections(1),
            "ulimit -n",
        ),
        ("too_many_connections", LimitError::Readers(1), "ulimit -n"),
        ("too_many_connections", LimitError::StreamingCalls, FIXED),
        ("too_many_connections", LimitError::Descriptors, "ulimit -n"),
    ];
    let refusals = rows.map(|(code, error, remedy)| (code.to_owned(), error.to_string(), remedy));
    refusals.into()
}
