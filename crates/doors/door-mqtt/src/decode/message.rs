//! Decodes application messages, and resolves their topic aliases (section 3.3.2.3.4).

use std::num::NonZeroU16;

use bytestring::ByteString;
use mqtt::limits::ALIASES_MAX;
use mqtt::session::InboundPacket;
use mqtt::{Message, Properties, Qos, check_name};
use rmqtt_codec::types::{Publish, QoS};
use rmqtt_codec::v5::{PublishProperties, UserProperty};

use crate::fault::{
    INVALID_ALIAS, INVALID_NAME, MALFORMED, PROTOCOL_ERROR, ProtocolFault, QUOTA_EXCEEDED,
};

/// The maximum total size of the names that a connection's topic aliases stand for.
const ALIAS_BYTES_MAX: usize = 80 << 10;
/// The maximum number of user properties in a packet. Each takes far more memory once decoded than the five bytes that
/// it needs in the packet. A record has a lower limit, but a message that exceeds only that limit is refused without
/// closing the connection.
const USER_PROPERTIES_MAX: usize = 4096;

#[derive(Debug, Default)]
pub(super) struct TopicAliases(Vec<(NonZeroU16, ByteString)>);

impl TopicAliases {
    /// Returns the total size of the topic names that the aliases stand for.
    pub(super) fn bytes(&self) -> usize {
        self.0.iter().map(|it| it.1.len()).sum()
    }

    pub(super) fn publish(&mut self, mut publish: Publish) -> Result<InboundPacket, ProtocolFault> {
        ProtocolFault::unless(
            !publish.dup || publish.packet_id.is_some(),
            MALFORMED,
            "a message with QoS 0 cannot be a duplicate",
        )?;
        match publish.properties.as_ref().and_then(|it| it.topic_alias) {
            Some(alias) => publish.topic = self.resolve(alias, &publish.topic)?,
            None => ProtocolFault::unless(
                !publish.topic.is_empty(),
                PROTOCOL_ERROR,
                "a message needs a topic name or an alias",
            )?,
        }
        Ok(match publish.packet_id {
            Some(id) if publish.dup => InboundPacket::Resend(id, message(publish)?),
            id => InboundPacket::Publish(id, message(publish)?),
        })
    }

    fn resolve(&mut self, alias: NonZeroU16, name: &str) -> Result<ByteString, ProtocolFault> {
        if alias.get() > ALIASES_MAX {
            return Err(ProtocolFault::new(
                INVALID_ALIAS,
                format_args!("topic aliases range from 1 to {ALIASES_MAX}"),
            ));
        }

        if !name.is_empty() {
            self.0.retain(|it| it.0 != alias);
            // Copy the name, so that it does not keep the packet's buffer alive.
            self.0.push((alias, name.into()));
            ProtocolFault::unless(
                self.bytes() <= ALIAS_BYTES_MAX,
                QUOTA_EXCEEDED,
                "the names of the topic aliases are too long",
            )?;
        }

        let known = self
            .0
            .iter()
            .find(|it| it.0 == alias)
            .map(|it| it.1.clone());
        known.ok_or_else(|| {
            ProtocolFault::new(
                PROTOCOL_ERROR,
                format_args!("topic alias {alias} is not set"),
            )
        })
    }
}

pub(super) fn message(publish: Publish) -> Result<Message, ProtocolFault> {
    check_name(&publish.topic).map_err(|it| ProtocolFault::of_name(it, INVALID_NAME))?;
    let expiry = publish
        .properties
        .as_ref()
        .and_then(|it| it.message_expiry_interval);
    Ok(Message {
        name: publish.topic,
        payload: publish.payload,
        qos: qos(publish.qos),
        retain: publish.retain,
        expiry_seconds: expiry.map(u32::from),
        properties: publish
            .properties
            .map(properties)
            .transpose()?
            .and_then(Properties::boxed),
    })
}

pub(super) const fn qos(qos: QoS) -> Qos {
    match qos {
        QoS::AtMostOnce => Qos::AtMostOnce,
        QoS::AtLeastOnce => Qos::AtLeastOnce,
        QoS::ExactlyOnce => Qos::ExactlyOnce,
    }
}

/// Fails if one of the strings or user properties contains the character U+0000 (section 1.5.4).
pub(super) fn check_texts<const N: usize>(
    texts: [Option<&ByteString>; N],
    pairs: &[UserProperty],
) -> Result<(), ProtocolFault> {
    let mut all = texts
        .into_iter()
        .flatten()
        .chain(pairs.iter().flat_map(|(name, value)| [name, value]));
    ProtocolFault::unless(
        !all.any(|it| it.contains('\0')),
        MALFORMED,
        "a string cannot contain the character U+0000",
    )
}

fn properties(given: PublishProperties) -> Result<Properties, ProtocolFault> {
    if given.user_properties.len() > USER_PROPERTIES_MAX {
        return Err(ProtocolFault::new(
            QUOTA_EXCEEDED,
            format_args!("a packet has at most {USER_PROPERTIES_MAX} user properties"),
        ));
    }
    check_texts([given.content_type.as_ref()], &given.user_properties)?;
    ProtocolFault::unless(
        given.subscription_ids.is_empty(),
        PROTOCOL_ERROR,
        "only a server sends subscription identifiers",
    )?;
    if let Some(name) = &given.response_topic {
        check_name(name).map_err(|it| ProtocolFault::of_name(it, PROTOCOL_ERROR))?;
    }
    Ok(Properties {
        content_type: given.content_type,
        response_topic: given.response_topic,
        correlation_data: given.correlation_data,
        is_utf8: given.is_utf8_payload,
        user: given.user_properties,
    })
}
