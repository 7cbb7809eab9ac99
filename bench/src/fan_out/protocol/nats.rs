//! The NATS client protocol, for a core subscription or a JetStream push consumer.

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::json;

use super::{Output, excerpt, line};
use crate::nats::{stream_name, subject};

const CONNECT: &str = r#"CONNECT {"verbose":false,"headers":true,"protocol":1}"#;
/// The subscription ids for messages, and for the response of the JetStream API.
const MESSAGES_SID: &str = "1";
const API_SID: &str = "2";
const SECOND_NS: u64 = 1_000_000_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Subscription {
    Core,
    /// A consumer with the settings of the official client's ordered push consumer.
    JetStream,
}

impl Subscription {
    pub(super) fn request(self, index: usize) -> Vec<u8> {
        if self == Self::Core {
            return format!("{CONNECT}\r\nSUB {} {MESSAGES_SID}\r\nPING\r\n", subject(0)).into();
        }
        let stream = stream_name(0);
        let name = format!("c{index}");
        let config = json!({
            "name": name,
            "deliver_subject": format!("to.{name}"),
            "deliver_policy": "new",
            "ack_policy": "none",
            "max_deliver": 1,
            "flow_control": true,
            "idle_heartbeat": 5 * SECOND_NS,
            "inactive_threshold": 30 * SECOND_NS,
            "num_replicas": 1,
            "mem_storage": true,
        });
        let body = json!({"stream_name": stream, "config": config}).to_string();
        format!(
            "{CONNECT}\r\nSUB to.{name} {MESSAGES_SID}\r\nSUB api.{name} {API_SID}\r\nUNSUB {API_SID} 1\r\n\
             PUB $JS.API.CONSUMER.CREATE.{stream}.{name} api.{name} {}\r\n{body}\r\n",
            body.len()
        )
        .into()
    }

    /// Parses one operation with its payload.
    pub(super) fn parse(self, input: &[u8], output: &mut Output) -> Result<Option<usize>> {
        let Some((line, mut rest)) = line(input) else {
            return Ok(None);
        };
        let mut words = line.split(|byte| *byte == b' ');
        match words.next().unwrap_or_default() {
            operation @ (b"MSG" | b"HMSG") => {
                let size = std::str::from_utf8(words.next_back().context("no size")?)?.parse()?;
                let Some((payload, [b'\r', b'\n', after @ ..])) = rest.split_at_checked(size)
                else {
                    return Ok(None);
                };
                rest = after;
                let sid = words.nth(1).context("no subscription id")?;
                if operation == b"HMSG" {
                    // The header size follows the reply subject, which may be absent or empty.
                    let reply_to = words.nth_back(1).filter(|word| !word.is_empty());
                    answer_status(reply_to, payload, output);
                } else if sid == MESSAGES_SID.as_bytes() {
                    output.deliver(payload)?;
                } else {
                    let is_error = memchr::memmem::find(payload, br#""error":"#).is_some();
                    ensure!(!is_error, "refused: {}", excerpt(payload));
                    output.is_subscribed = true;
                }
            }
            b"PING" => output.reply.extend(b"PONG\r\n"),
            b"PONG" => output.is_subscribed |= self == Self::Core,
            b"INFO" => {}
            _ => bail!("unexpected operation: {}", excerpt(line)),
        }
        Ok(Some(input.len() - rest.len()))
    }
}

/// Answers a flow control request, or a heartbeat that reports a consumer stalled on one.
fn answer_status(reply_to: Option<&[u8]>, headers: &[u8], output: &mut Output) {
    let stalled = || {
        let mut lines = headers.split(|byte| *byte == b'\n');
        lines.find_map(|line| line.strip_prefix(b"Nats-Consumer-Stalled:"))
    };
    if let Some(subject) = reply_to.or_else(stalled) {
        let publish = [b"PUB ", subject.trim_ascii(), b" 0\r\n\r\n"];
        output.reply.extend(publish.concat());
    }
}

#[cfg(test)]
mod tests {
    use super::super::check;
    use crate::run::Kind;

    #[test]
    fn a_core_subscriber_answers_pings() {
        let input = b"INFO {}\r\nPONG\r\nMSG load.0 1 18\r\n0000000000000007xx\r\nPING\r\n";
        check(Kind::NatsCore, input, Some((&[7], b"PONG\r\n")));
        check(Kind::NatsCore, b"-ERR 'Slow Consumer'\r\n", None);
    }

    #[test]
    fn a_consumer_answers_flow_control() {
        let status = |reply: &str, text: &str| {
            let size = text.len() + 17;
            format!("HMSG to.c0 1 {reply}{size} {size}\r\nNATS/1.0 100 {text}\r\n\r\n\r\n")
        };
        let input = [
            "MSG api.c0 2 2\r\n{}\r\nMSG load.0 1 $JS.ACK.a 18\r\n0000000000000007xx\r\n",
            &status("$JS.FC.a ", "FlowControl Request"),
            &status(" ", "Idle Heartbeat"),
            &status("", "Idle Heartbeat\r\nNats-Consumer-Stalled: $JS.FC.b"),
        ];
        let reply = b"PUB $JS.FC.a 0\r\n\r\nPUB $JS.FC.b 0\r\n\r\n";
        check(Kind::Nats, input.concat().as_bytes(), Some((&[7], reply)));
        check(Kind::Nats, b"MSG api.c0 2 12\r\n{\"error\":{}}\r\n", None);
    }
}
