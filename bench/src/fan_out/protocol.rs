//! Minimal subscribers for each protocol, without I/O. They follow the framing, answer pings and flow control, and
//! read only the number of each message, so that every system has an equally cheap client.

mod grpc;
mod http;
mod nats;

use anyhow::{Context as _, Result, bail};

use crate::message;
use crate::reassembly::Reassembly;
use crate::run::Kind;

/// The receiving side of one connection.
#[derive(Debug)]
pub(super) struct Decoder {
    protocol: Protocol,
    frames: Reassembly,
}

/// The results of decoding.
#[derive(Debug, Default)]
pub(super) struct Output {
    pub numbers: Vec<u64>,
    /// Bytes to send to the server.
    pub reply: Vec<u8>,
    /// Set when the server confirms the subscription, and possibly again later.
    pub is_subscribed: bool,
}

#[derive(Debug)]
enum Protocol {
    EventStream(http::EventStream),
    WebSocket(http::WebSocket),
    Grpc(grpc::Call),
    Nats(nats::Subscription),
}

impl Decoder {
    /// Returns the decoder of subscriber `index`, and the bytes that open its subscription.
    pub(super) fn subscribe(kind: Kind, index: usize) -> Result<(Self, Vec<u8>)> {
        let (protocol, request) = match kind {
            Kind::Hark => (
                Protocol::EventStream(http::EventStream::default()),
                http::EventStream::request(),
            ),
            Kind::HarkSocket => (
                Protocol::WebSocket(http::WebSocket::default()),
                http::WebSocket::request(),
            ),
            Kind::HarkGrpc => (Protocol::Grpc(grpc::Call::default()), grpc::request()),
            Kind::NatsCore | Kind::Nats | Kind::NatsSynced => {
                let subscription = match kind {
                    Kind::NatsCore => nats::Subscription::Core,
                    _ => nats::Subscription::JetStream,
                };
                (Protocol::Nats(subscription), subscription.request(index))
            }
            Kind::HarkKafka
            | Kind::HarkMqtt
            | Kind::Kafka
            | Kind::KafkaSynced
            | Kind::RabbitMq
            | Kind::Mosquitto => bail!("{kind} has no subscriber"),
        };
        let frames = Reassembly::default();
        Ok((Self { protocol, frames }, request))
    }

    /// Decodes the next bytes of the connection. Fails if the server ends the subscription.
    pub(super) fn decode(&mut self, bytes: &[u8], output: &mut Output) -> Result<()> {
        self.frames.feed(bytes, |input| match &mut self.protocol {
            Protocol::EventStream(stream) => stream.parse(input, output),
            Protocol::WebSocket(socket) => socket.parse(input, output),
            Protocol::Grpc(call) => call.parse(input, output),
            Protocol::Nats(subscription) => subscription.parse(input, output),
        })
    }
}

impl Output {
    /// Records the message at the start of `bytes`.
    fn deliver(&mut self, bytes: &[u8]) -> Result<()> {
        let number = message::number(bytes);
        let number = number.with_context(|| format!("not a message: {}", excerpt(bytes)))?;
        self.numbers.push(number);
        Ok(())
    }
}

/// Splits off the first line, and removes its CRLF.
fn line(input: &[u8]) -> Option<(&[u8], &[u8])> {
    let (line, rest) = input.split_at(memchr::memchr(b'\n', input)? + 1);
    Some((line.trim_ascii_end(), rest))
}

/// Returns the start of `bytes` as text for an error message.
fn excerpt(bytes: &[u8]) -> String {
    bytes.get(..300).unwrap_or(bytes).escape_ascii().to_string()
}

/// Decodes `input` in reads of every size, and compares the message numbers and the reply.
#[cfg(test)]
fn check(kind: Kind, input: &[u8], expected: Option<(&[u64], &[u8])>) {
    for size in 1..=input.len() {
        let (mut decoder, _) = Decoder::subscribe(kind, 0).unwrap();
        let mut output = Output::default();
        let mut reads = input.chunks(size);
        let decoded = reads.try_for_each(|bytes| decoder.decode(bytes, &mut output));
        let found = decoded.map(|()| (&output.numbers[..], &output.reply[..]));
        assert_eq!(found.ok(), expected, "reads of {size}: {}", excerpt(input));
        assert!(output.is_subscribed || expected.is_none());
    }
}
