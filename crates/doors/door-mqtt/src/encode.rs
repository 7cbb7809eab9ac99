//! Encodes the packets for a client, in its version and within its limits.

use std::num::{NonZeroU16, NonZeroU32};

use bytes::{Bytes, BytesMut};
use bytestring::ByteString;
use model::Timestamp;
use mqtt::limits::{ALIASES_MAX, RECEIVE_MAX};
use mqtt::session::{OutboundPacket, OutboundPublish};
use mqtt::{Delivery, PacketId, Qos, Refusal};
use rmqtt_codec::types::{Publish, QoS};
use rmqtt_codec::{v3, v5};
use tokio_util::codec::Encoder as _;

use crate::decode::PUBLISH;
use crate::fault::{self, ProtocolFault};
use crate::frame::{FixedHeader, Version, put_header};

/// The version and the limits that a client has stated in CONNECT.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClientLimits {
    pub(crate) version: Version,
    pub(crate) packet_bytes_max: usize,
    /// True if acknowledgements may include a reason string (Request Problem Information, section 3.1.2.11.7).
    pub(crate) wants_reasons: bool,
}

/// The contents of a successful CONNACK.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ConnAck<'a> {
    pub(crate) is_resumed: bool,
    pub(crate) assigned_id: Option<&'a str>,
    pub(crate) packet_bytes_max: usize,
}

impl ClientLimits {
    pub(crate) const fn of(version: Version) -> Self {
        Self {
            version,
            packet_bytes_max: usize::MAX,
            wants_reasons: true,
        }
    }

    pub(crate) fn connack(self, to: &mut BytesMut, connack: ConnAck<'_>) {
        if self.version != Version::V5 {
            let session_present = connack.is_resumed && self.version == Version::V311;
            let return_code = v3::ConnectAckReason::ConnectionAccepted;
            return put_3(
                to,
                v3::Packet::ConnectAck(v3::ConnectAck {
                    return_code,
                    session_present,
                }),
            );
        }
        let ack = v5::ConnectAck {
            session_present: connack.is_resumed,
            receive_max: NonZeroU16::new(RECEIVE_MAX).unwrap_or(NonZeroU16::MAX),
            max_packet_size: u32::try_from(connack.packet_bytes_max).ok(),
            assigned_client_id: connack.assigned_id.map(ByteString::from),
            topic_alias_max: ALIASES_MAX,
            ..v5::ConnectAck::default()
        };
        self.put_5(to, None, |_| v5::Packet::ConnectAck(Box::new(ack.clone())));
    }

    /// Writes the CONNACK that refuses a connection. MQTT 3 has no return code for a malformed packet, so nothing is
    /// written in that case.
    pub(crate) fn refuse_connect(self, to: &mut BytesMut, fault: &ProtocolFault) {
        use v3::ConnectAckReason as Code;
        let return_code = match fault.code {
            _ if self.version == Version::V5 => {
                let reason_code = fault
                    .code
                    .try_into()
                    .unwrap_or(v5::ConnectAckReason::ServerUnavailable);
                let ack = |reason_string| v5::ConnectAck {
                    reason_code,
                    reason_string,
                    ..v5::ConnectAck::default()
                };
                return self.put_5(to, Some(fault), |text| {
                    v5::Packet::ConnectAck(Box::new(ack(text)))
                });
            }
            fault::UNSUPPORTED_VERSION => Code::UnacceptableProtocolVersion,
            fault::INVALID_CLIENT_ID => Code::IdentifierRejected,
            fault::BAD_LOGIN => Code::BadUserNameOrPassword,
            fault::NOT_AUTHORIZED => Code::NotAuthorized,
            fault::UNAVAILABLE | fault::BUSY | fault::QUOTA_EXCEEDED | fault::SHUTTING_DOWN => {
                Code::ServiceUnavailable
            }
            _ => return,
        };

        put_3(
            to,
            v3::Packet::ConnectAck(v3::ConnectAck {
                return_code,
                session_present: false,
            }),
        );
    }

    /// Writes a DISCONNECT. Writes nothing in MQTT 3, where only clients send that packet.
    pub(crate) fn disconnect(self, to: &mut BytesMut, fault: &ProtocolFault) {
        if self.version == Version::V5 {
            let reason_code = fault
                .code
                .try_into()
                .unwrap_or(v5::DisconnectReasonCode::ServerBusy);
            let packet = |reason_string| v5::Disconnect {
                reason_string,
                ..v5::Disconnect::new(reason_code)
            };
            self.put_5(to, Some(fault), |text| v5::Packet::Disconnect(packet(text)));
        }
    }

    pub(crate) fn pong(to: &mut BytesMut) {
        put_3(to, v3::Packet::PingResponse);
    }

    /// Writes a PUBLISH without its payload, which the caller must append. Returns false, and writes nothing, if the
    /// packet would be too large for the client.
    pub(crate) fn publish_head(
        self,
        to: &mut BytesMut,
        outgoing: &OutboundPublish,
        time: Timestamp,
    ) -> bool {
        let start = to.len();
        let Delivery { entry, grant } = &outgoing.delivery;
        let has_properties = entry.message.properties.is_some()
            || entry.expires.is_some()
            || !grant.subscription_ids.is_empty();
        if self.version == Version::V5 && has_properties {
            put_head_with_properties(to, outgoing, time);
        } else {
            self.put_plain_head(to, outgoing);
        }
        let bytes = to.len() - start;
        let fits = bytes > 0 && bytes + entry.message.payload.len() <= self.packet_bytes_max;
        if !fits {
            to.truncate(start);
        }
        fits
    }

    /// Writes the head of a PUBLISH (section 3.3.1) without the codec, which would allocate for each packet.
    fn put_plain_head(self, to: &mut BytesMut, outgoing: &OutboundPublish) {
        let Delivery { entry, grant } = &outgoing.delivery;
        let name = &entry.message.name;
        let id = outgoing.id.map(|it| it.get().to_be_bytes());
        let id = id.as_ref().map_or(&[][..], |it| it);
        let properties: &[u8] = if self.version == Version::V5 {
            &[0]
        } else {
            &[]
        };
        let flags = u8::from(outgoing.is_duplicate) << 3
            | qos(grant.qos).value() << 1
            | u8::from(grant.retain);
        let body_bytes = 2 + name.len() + id.len() + properties.len() + entry.message.payload.len();
        put_header(to, PUBLISH | flags, body_bytes);
        for part in [
            &(name.len() as u16).to_be_bytes(),
            name.as_bytes().as_ref(),
            id,
            properties,
        ] {
            to.extend_from_slice(part);
        }
    }

    /// Writes any packet except PUBLISH. Fails if the packet is a refusal that the client's protocol version cannot
    /// express. The caller must then close the connection.
    pub(crate) fn answer(
        self,
        to: &mut BytesMut,
        packet: OutboundPacket,
    ) -> Result<(), ProtocolFault> {
        if self.version == Version::V5 {
            return self.answer_5(to, packet);
        }

        let packet = match packet {
            OutboundPacket::PubAck(packet_id, outcome) => {
                outcome.map(|()| v3::Packet::PublishAck { packet_id })?
            }
            OutboundPacket::PubRec(packet_id, outcome) => {
                outcome.map(|()| v3::Packet::PublishReceived { packet_id })?
            }
            OutboundPacket::PubRel { id, .. } => v3::Packet::PublishRelease { packet_id: id },
            OutboundPacket::PubComp { id, .. } => v3::Packet::PublishComplete { packet_id: id },
            OutboundPacket::SubAck(packet_id, granted) => {
                let code = |it: Result<Qos, Refusal>| {
                    it.map_or(v3::SubscribeReturnCode::Failure, |it| {
                        v3::SubscribeReturnCode::Success(qos(it))
                    })
                };
                v3::Packet::SubscribeAck {
                    packet_id,
                    status: granted.into_iter().map(code).collect(),
                }
            }
            OutboundPacket::UnsubAck(packet_id, _) => v3::Packet::UnsubscribeAck { packet_id },
            OutboundPacket::Disconnect(refusal) => return Err(refusal.into()),
            OutboundPacket::Publish(_) => return Ok(()),
        };

        put_3(to, packet);
        Ok(())
    }

    fn answer_5(self, to: &mut BytesMut, packet: OutboundPacket) -> Result<(), ProtocolFault> {
        match packet {
            OutboundPacket::PubAck(id, outcome) => {
                self.put_outcome(to, id, outcome, v5::Packet::PublishAck);
            }
            OutboundPacket::PubRec(id, outcome) => {
                self.put_outcome(to, id, outcome, v5::Packet::PublishReceived);
            }
            OutboundPacket::PubRel { id, is_known } => self.put_5(to, None, |_| {
                v5::Packet::PublishRelease(release(id, is_known))
            }),
            OutboundPacket::PubComp { id, is_known } => self.put_5(to, None, |_| {
                v5::Packet::PublishComplete(release(id, is_known))
            }),
            OutboundPacket::SubAck(packet_id, granted) => {
                let granted = Vec::from_iter(
                    granted
                        .into_iter()
                        .map(|it| it.map_err(ProtocolFault::from)),
                );
                let code = |it: &Result<Qos, ProtocolFault>| {
                    it.as_ref().map_or_else(|it| it.code, |it| qos(*it).value())
                };
                let reason = |it| {
                    code(it)
                        .try_into()
                        .unwrap_or(v5::SubscribeAckReason::ImplementationSpecificError)
                };
                let first_fault = granted
                    .iter()
                    .find_map(|it| it.as_ref().err())
                    .filter(|_| self.wants_reasons);

                self.put_5(to, first_fault, |reason_string| {
                    let status = granted.iter().map(reason).collect();
                    let properties = Vec::new();
                    v5::Packet::SubscribeAck(v5::SubscribeAck {
                        packet_id,
                        properties,
                        reason_string,
                        status,
                    })
                });
            }
            OutboundPacket::UnsubAck(packet_id, existed) => self.put_5(to, None, |reason_string| {
                use v5::UnsubscribeAckReason::{NoSubscriptionExisted, Success};
                let status = existed
                    .iter()
                    .map(|it| if *it { Success } else { NoSubscriptionExisted })
                    .collect();
                v5::Packet::UnsubscribeAck(v5::UnsubscribeAck {
                    packet_id,
                    properties: Vec::new(),
                    reason_string,
                    status,
                })
            }),
            OutboundPacket::Disconnect(refusal) => return Err(refusal.into()),
            OutboundPacket::Publish(_) => {}
        }
        Ok(())
    }

    fn put_outcome(
        self,
        to: &mut BytesMut,
        packet_id: PacketId,
        outcome: Result<(), Refusal>,
        kind: fn(v5::PublishAck) -> v5::Packet,
    ) {
        let fault = outcome.err().map(ProtocolFault::from);
        let code = fault.as_ref().map_or(0, |it| it.code);
        let reason_code = code
            .try_into()
            .unwrap_or(v5::PublishAckReason::ImplementationSpecificError);
        self.put_5(
            to,
            fault.as_ref().filter(|_| self.wants_reasons),
            |reason_string| {
                kind(v5::PublishAck {
                    packet_id,
                    reason_code,
                    properties: Vec::new(),
                    reason_string,
                })
            },
        );
    }

    /// Writes an MQTT 5 packet with the text of `fault` as its reason string. If that exceeds the client's packet size
    /// limit, omits the text. If the packet is still too large, writes nothing.
    fn put_5(
        self,
        to: &mut BytesMut,
        fault: Option<&ProtocolFault>,
        packet: impl Fn(Option<ByteString>) -> v5::Packet,
    ) {
        let start = to.len();
        for text in fault
            .map(|it| Some(it.text.as_str().into()))
            .into_iter()
            .chain([None])
        {
            if v5::Codec::default().encode(packet(text), to).is_ok()
                && to.len() - start <= self.packet_bytes_max
            {
                return;
            }
            to.truncate(start);
        }
    }
}

/// Writes an MQTT 5 PUBLISH with its properties, but without its payload. Writes nothing if the codec refuses the
/// packet.
fn put_head_with_properties(to: &mut BytesMut, outgoing: &OutboundPublish, time: Timestamp) {
    let Delivery { entry, grant } = &outgoing.delivery;
    let given = entry
        .message
        .properties
        .as_deref()
        .cloned()
        .unwrap_or_default();
    let ids = grant.subscription_ids.iter().copied();
    let publish = Publish {
        dup: outgoing.is_duplicate,
        retain: grant.retain,
        qos: qos(grant.qos),
        topic: entry.message.name.clone(),
        packet_id: outgoing.id,
        payload: Bytes::new(),
        properties: Some(v5::PublishProperties {
            topic_alias: None,
            correlation_data: given.correlation_data,
            message_expiry_interval: entry.seconds_left(time).and_then(NonZeroU32::new),
            content_type: given.content_type,
            user_properties: given.user,
            is_utf8_payload: given.is_utf8,
            response_topic: given.response_topic,
            subscription_ids: ids.filter_map(NonZeroU32::new).collect(),
        }),
    };

    let mut head = BytesMut::new();
    let encoded = v5::Codec::default().encode(v5::Packet::Publish(Box::new(publish)), &mut head);
    // The codec would copy the payload, which all subscribers share. So the packet is encoded without the payload, and
    // only its header is rewritten, with a length that includes the payload.
    if let (Ok(()), Ok(Some(frame))) = (encoded, FixedHeader::parse(&head)) {
        put_header(
            to,
            frame.first_byte,
            frame.body_bytes() + entry.message.payload.len(),
        );
        to.extend_from_slice(head.get(frame.header_bytes..).unwrap_or_default());
    }
}

fn put_3(to: &mut BytesMut, packet: v3::Packet) {
    let start = to.len();
    if v3::Codec::default().encode(packet, to).is_err() {
        to.truncate(start);
    }
}

const fn release(packet_id: PacketId, is_known: bool) -> v5::PublishAck2 {
    use v5::PublishAck2Reason::{PacketIdNotFound, Success};
    let reason_code = if is_known { Success } else { PacketIdNotFound };
    v5::PublishAck2 {
        packet_id,
        reason_code,
        properties: Vec::new(),
        reason_string: None,
    }
}

const fn qos(qos: Qos) -> QoS {
    match qos {
        Qos::AtMostOnce => QoS::AtMostOnce,
        Qos::AtLeastOnce => QoS::AtLeastOnce,
        Qos::ExactlyOnce => QoS::ExactlyOnce,
    }
}
