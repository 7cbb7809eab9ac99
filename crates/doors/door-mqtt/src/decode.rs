//! Turns the packets after CONNECT into the session's inputs, and refuses those that the standards forbid.

mod connect;
mod message;

use bytes::BytesMut;
use bytestring::ByteString;
use mqtt::coordinator::Disconnection;
use mqtt::session::{InboundPacket, RetainHandling, SubscriptionRequest};
use mqtt::{Filter, SessionExpiry, SharedSubscription, SubscriptionOptions};
use rmqtt_codec::{v3, v5};
use tokio_util::codec::Decoder as _;

pub(crate) use self::connect::{ConnectPacket, decode_connect, version_of};
use self::message::{TopicAliases, check_texts, qos};
use crate::fault::{INVALID_FILTER, MALFORMED, PROTOCOL_ERROR, ProtocolFault};
use crate::frame::{FieldReader, FixedHeader, Version};

pub(crate) const PUBLISH: u8 = 0x30;
const SUBSCRIBE: u8 = 0x82;
const PINGREQ: u8 = 0xC0;
const DISCONNECT: u8 = 0xE0;
const DUP: u8 = 0x08;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Packet {
    Session(InboundPacket),
    Ping,
    Disconnect(Disconnection),
}

#[derive(Debug)]
pub(crate) struct Decoder {
    version: Version,
    /// True if the client is a bridge from another broker. MQTT 3 has no subscription options, so a bridge implicitly
    /// gets No Local and Retain As Published, which it would request in MQTT 5.
    is_bridge: bool,
    is_persistent: bool,
    aliases: TopicAliases,
}

/// Decodes the bytes of a whole connection, and returns the number of valid packets. For fuzzing.
pub fn decode_stream(bytes: &[u8]) -> usize {
    let mut input = BytesMut::from(bytes);
    let mut decoder = None::<Decoder>;
    let mut count = 0;
    while let Some(frame) = FixedHeader::parse(&input)
        .ok()
        .flatten()
        .filter(|it| it.bytes <= input.len())
    {
        let decoded = match &mut decoder {
            Some(decoder) => decoder.decode(frame, &mut input).map(drop),
            None => decode_connect(frame, &mut input)
                .map(|packet| decoder = Some(Decoder::new(&packet))),
        };
        if decoded.is_err() {
            break;
        }
        count += 1;
    }
    count
}

impl Decoder {
    pub(crate) fn new(packet: &ConnectPacket) -> Self {
        Self {
            version: packet.limits.version,
            is_bridge: packet.is_bridge,
            is_persistent: packet
                .connect
                .expiry
                .is_none_or(SessionExpiry::is_persistent),
            aliases: TopicAliases::default(),
        }
    }

    /// Removes and decodes the complete packet at the start of `input`.
    pub(crate) fn decode(
        &mut self,
        frame: FixedHeader,
        input: &mut BytesMut,
    ) -> Result<Packet, ProtocolFault> {
        self.check_frame(frame, input)?;
        match self.version {
            Version::V5 => self.of_version_5(complete(v5::Codec::default().decode(input)?)?),
            _ => self.of_version_3(complete(v3::Codec::default().decode(input)?)?),
        }
    }

    pub(crate) fn alias_bytes(&self) -> usize {
        self.aliases.bytes()
    }

    fn check_frame(&self, mut frame: FixedHeader, input: &mut [u8]) -> Result<(), ProtocolFault> {
        let is_version_5 = self.version == Version::V5;
        // MQTT 3.1 also sets the DUP flag on a retransmitted PUBREL, SUBSCRIBE or UNSUBSCRIBE, so clear it.
        if let (Version::V31, Some(first @ (0x6A | 0x8A | 0xAA))) =
            (self.version, input.first_mut())
        {
            *first &= !DUP;
            frame.first_byte = *first;
        }

        let mut body = frame.body(input);
        let is_valid = match frame.first_byte {
            _ if is_version_5 && !frame.is_minimal() => false,
            PINGREQ => body.0.is_empty(),
            DISCONNECT => is_version_5 || body.0.is_empty(),
            SUBSCRIBE => is_version_5 || has_no_reserved_options(body).is_some(),
            first if first & 0xF0 == PUBLISH && is_version_5 => {
                let id_bytes = if first & 0x06 == 0 { 0 } else { 2 };
                let properties = body
                    .sized()
                    .and_then(|_| body.take(id_bytes))
                    .and_then(|_| body.properties());
                properties.and_then(FieldReader::raise_zero_expiry);
                true
            }
            _ => true,
        };

        ProtocolFault::unless(
            is_valid,
            MALFORMED,
            "the packet has a wrong length, or reserved bits are set",
        )
    }

    fn of_version_3(&mut self, packet: v3::Packet) -> Result<Packet, ProtocolFault> {
        Ok(Packet::Session(match packet {
            v3::Packet::Publish(publish) => self.aliases.publish(*publish)?,
            v3::Packet::PublishAck { packet_id } => InboundPacket::PubAck(packet_id),
            v3::Packet::PublishReceived { packet_id } => InboundPacket::PubRec {
                id: packet_id,
                is_accepted: true,
            },
            v3::Packet::PublishRelease { packet_id } => InboundPacket::PubRel(packet_id),
            v3::Packet::PublishComplete { packet_id } => InboundPacket::PubComp(packet_id),
            v3::Packet::Subscribe {
                packet_id,
                topic_filters,
            } => {
                let requests = topic_filters.iter().map(|(text, qos)| {
                    let is_bridged = self.is_bridge && !text.starts_with(mqtt::SHARE_PREFIX);
                    let options = v5::SubscriptionOptions {
                        qos: *qos,
                        no_local: is_bridged,
                        retain_as_published: is_bridged,
                        ..v5::SubscriptionOptions::default()
                    };
                    subscription(text, options, None)
                });
                InboundPacket::Subscribe(packet_id, requests.collect::<Result<_, _>>()?)
            }
            v3::Packet::Unsubscribe {
                packet_id,
                topic_filters,
            } => InboundPacket::Unsubscribe(packet_id, filters(&topic_filters)?),
            v3::Packet::PingRequest => return Ok(Packet::Ping),
            v3::Packet::Disconnect => return Ok(Packet::Disconnect(Disconnection::WITHOUT_WILL)),
            _ => return Err(unexpected()),
        }))
    }

    fn of_version_5(&mut self, packet: v5::Packet) -> Result<Packet, ProtocolFault> {
        Ok(Packet::Session(match packet {
            v5::Packet::Publish(publish) => self.aliases.publish(*publish)?,
            v5::Packet::PublishAck(ack) => InboundPacket::PubAck(ack.packet_id),
            v5::Packet::PublishReceived(ack) => InboundPacket::PubRec {
                id: ack.packet_id,
                is_accepted: u8::from(ack.reason_code) < 0x80,
            },
            v5::Packet::PublishRelease(ack) => InboundPacket::PubRel(ack.packet_id),
            v5::Packet::PublishComplete(ack) => InboundPacket::PubComp(ack.packet_id),
            v5::Packet::Subscribe(subscribe) => {
                check_texts([], &subscribe.user_properties)?;
                let id = subscribe.id.map(u32::from);
                let requests = subscribe
                    .topic_filters
                    .iter()
                    .map(|(text, options)| subscription(text, *options, id));
                InboundPacket::Subscribe(subscribe.packet_id, requests.collect::<Result<_, _>>()?)
            }
            v5::Packet::Unsubscribe(unsubscribe) => {
                check_texts([], &unsubscribe.user_properties)?;
                InboundPacket::Unsubscribe(
                    unsubscribe.packet_id,
                    filters(&unsubscribe.topic_filters)?,
                )
            }
            v5::Packet::PingRequest => return Ok(Packet::Ping),
            v5::Packet::Disconnect(disconnect) => {
                return self.disconnection(&disconnect).map(Packet::Disconnect);
            }
            _ => return Err(unexpected()),
        }))
    }

    fn disconnection(&self, disconnect: &v5::Disconnect) -> Result<Disconnection, ProtocolFault> {
        let expiry = disconnect.session_expiry_interval_secs.map(SessionExpiry);
        let text = "a session that began without an expiry interval cannot get one in DISCONNECT";
        ProtocolFault::unless(
            self.is_persistent || !expiry.is_some_and(SessionExpiry::is_persistent),
            PROTOCOL_ERROR,
            text,
        )?;
        let discards_will = disconnect.reason_code == v5::DisconnectReasonCode::NormalDisconnection;
        Ok(Disconnection {
            discards_will,
            expiry,
        })
    }
}

fn subscription(
    text: &str,
    options: v5::SubscriptionOptions,
    id: Option<u32>,
) -> Result<SubscriptionRequest, ProtocolFault> {
    let filter = filter(text)?;
    let is_shared = SharedSubscription::of(&filter)
        .map_err(|it| ProtocolFault::new(INVALID_FILTER, it))?
        .is_some();
    ProtocolFault::unless(
        !(is_shared && options.no_local),
        PROTOCOL_ERROR,
        "a shared subscription cannot have No Local",
    )?;
    Ok(SubscriptionRequest {
        filter,
        options: SubscriptionOptions {
            qos: qos(options.qos),
            no_local: options.no_local,
            retain_as_published: options.retain_as_published,
            id,
        },
        retained: match options.retain_handling {
            v5::RetainHandling::AtSubscribe => RetainHandling::Always,
            v5::RetainHandling::AtSubscribeNew => RetainHandling::IfNew,
            v5::RetainHandling::NoAtSubscribe => RetainHandling::Never,
        },
    })
}

fn filters(texts: &[ByteString]) -> Result<Vec<Filter>, ProtocolFault> {
    texts.iter().map(|it| filter(it)).collect()
}

fn filter(text: &str) -> Result<Filter, ProtocolFault> {
    text.parse()
        .map_err(|it| ProtocolFault::of_name(it, INVALID_FILTER))
}

/// Checks that an MQTT 3 SUBSCRIBE sets no reserved bits: the byte after each filter must hold only the QoS.
fn has_no_reserved_options(mut body: FieldReader<'_>) -> Option<()> {
    body.take(2)?;
    while !body.0.is_empty() {
        body.sized()?;
        body.byte().filter(|it| **it <= 2)?;
    }
    Some(())
}

fn complete<P>(decoded: Option<(P, u32)>) -> Result<P, ProtocolFault> {
    decoded
        .map(|(packet, _)| packet)
        .ok_or_else(|| ProtocolFault::new(MALFORMED, "the packet is incomplete"))
}

fn unexpected() -> ProtocolFault {
    ProtocolFault::new(
        PROTOCOL_ERROR,
        "a client cannot send this kind of packet here",
    )
}
