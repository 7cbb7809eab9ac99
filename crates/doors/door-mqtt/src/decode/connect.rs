//! Decodes CONNECT (section 3.1).

use std::sync::Arc;
use std::time::Duration;

use broker::MqttConnect;
use bytes::{Bytes, BytesMut};
use bytestring::ByteString;
use login::{LoginProof, Token};
use mqtt::limits::{RECEIVE_MAX, WINDOW_MAX};
use mqtt::presence::Protocol;
use mqtt::session::Options;
use mqtt::{SessionExpiry, Will};
use rmqtt_codec::types::Publish;
use rmqtt_codec::{v3, v5};
use tokio_util::codec::Decoder as _;

use super::complete;
use super::message::{check_texts, message};
use crate::encode::ClientLimits;
use crate::fault::{
    BAD_AUTHENTICATION_METHOD, INVALID_CLIENT_ID, MALFORMED, PROTOCOL_ERROR, ProtocolFault,
    UNSUPPORTED_VERSION,
};
use crate::frame::{FieldReader, FixedHeader, Version};

const CONNECT: u8 = 0x10;
/// The bit that Mosquitto sets in the protocol level of a bridge.
const BRIDGE: u8 = 0x80;
const CLEAN: u8 = 0x02;
const WILL: u8 = 0x04;
const WILL_OPTIONS: u8 = 0x38;
const PASSWORD: u8 = 0x40;
const USER_NAME: u8 = 0x80;

/// A decoded and validated CONNECT packet.
#[derive(Debug)]
pub(crate) struct ConnectPacket {
    pub(crate) limits: ClientLimits,
    pub(crate) is_bridge: bool,
    /// The client's keep-alive interval. Zero turns the keep-alive timeout off.
    pub(crate) keep_alive: Duration,
    pub(crate) proof: Option<LoginProof>,
    pub(crate) connect: MqttConnect,
}

/// Returns the protocol version of a CONNECT from its first bytes, or `None` if the door does not support that version.
pub(crate) fn version_of(input: &[u8]) -> Option<Version> {
    let frame = FixedHeader::parse(input).ok()??;
    let body = input
        .get(frame.header_bytes..)
        .filter(|_| frame.first_byte == CONNECT)?;
    let level = |name: &[u8]| Some(body.strip_prefix(name)?.first()? & !BRIDGE);
    match (level(b"\0\x04MQTT"), level(b"\0\x06MQIsdp")) {
        (Some(5), _) => Some(Version::V5),
        (Some(4), _) => Some(Version::V311),
        (_, Some(3)) => Some(Version::V31),
        _ => None,
    }
}

/// Removes and decodes the complete packet at the start of `input`.
pub(crate) fn decode_connect(
    frame: FixedHeader,
    input: &mut BytesMut,
) -> Result<ConnectPacket, ProtocolFault> {
    let mut packet = input.split_to(frame.bytes);
    let Some(version) = version_of(&packet) else {
        let is_mqtt = frame.first_byte == CONNECT
            && frame
                .body(&mut packet)
                .sized()
                .is_some_and(|it| it == b"MQTT" || it == b"MQIsdp");
        return Err(if is_mqtt {
            ProtocolFault::new(
                UNSUPPORTED_VERSION,
                "this node speaks MQTT 3.1, 3.1.1 and 5",
            )
        } else {
            ProtocolFault::new(MALFORMED, "the first packet is not an MQTT CONNECT")
        });
    };

    let (is_bridge, is_clean) = prepare(frame.body(&mut packet), version).ok_or_else(|| {
        ProtocolFault::new(MALFORMED, "the flags of CONNECT do not match its fields")
    })?;

    let connect = match version {
        Version::V5 => match complete(v5::Codec::default().decode(&mut packet)?)? {
            v5::Packet::Connect(connect) => *connect,
            _ => return Err(super::unexpected()),
        },
        _ => match complete(v3::Codec::default().decode(&mut packet)?)? {
            v3::Packet::Connect(connect) => as_version_5(*connect),
            _ => return Err(super::unexpected()),
        },
    };
    convert(connect, version, is_bridge, is_clean)
}

/// Performs the checks that the codec lacks, and rewrites valid values that the codec would refuse. Returns the bridge
/// flag and the clean flag.
fn prepare(mut body: FieldReader<'_>, version: Version) -> Option<(bool, bool)> {
    body.sized()?;
    let level = body.byte()?;
    let flags = body.byte()?;
    let is_bridge = *level & BRIDGE != 0;
    let given = *flags;
    let has = |flag| given & flag != 0;

    // Hide the bridge bit from the codec, and always set the clean flag. The codec requires that flag if the client id
    // is empty, although MQTT 5 does not. The real values are returned to the caller.
    *level &= !BRIDGE;
    *flags = given | CLEAN;

    // Skip the keep-alive time, the properties, the client id and the optional fields. A will has a name and a payload.
    body.take(2)?;
    if version == Version::V5 {
        body.properties()?;
    }
    body.sized()?;
    if has(WILL) && version == Version::V5 {
        body.properties()?.raise_zero_expiry();
    }
    for _ in [WILL, WILL, USER_NAME, PASSWORD]
        .into_iter()
        .filter(|it| has(*it))
    {
        body.sized()?;
    }

    let has_valid_flags = (has(WILL) || !has(WILL_OPTIONS))
        && (version == Version::V5 || has(USER_NAME) || !has(PASSWORD));
    (has_valid_flags && body.0.is_empty()).then_some((is_bridge, has(CLEAN)))
}

fn as_version_5(connect: v3::Connect) -> v5::Connect {
    let will = |will: v3::LastWill| v5::LastWill {
        qos: will.qos,
        retain: will.retain,
        topic: will.topic,
        message: will.message,
        will_delay_interval_sec: None,
        correlation_data: None,
        message_expiry_interval: None,
        content_type: None,
        user_properties: Vec::new(),
        is_utf8_payload: None,
        response_topic: None,
    };
    v5::Connect {
        keep_alive: connect.keep_alive,
        last_will: connect.last_will.map(will),
        client_id: connect.client_id,
        username: connect.username,
        password: connect.password,
        ..v5::Connect::default()
    }
}

fn convert(
    connect: v5::Connect,
    version: Version,
    is_bridge: bool,
    is_clean: bool,
) -> Result<ConnectPacket, ProtocolFault> {
    let is_version_5 = version == Version::V5;
    check_texts(
        [Some(&connect.client_id), connect.username.as_ref()],
        &connect.user_properties,
    )?;

    let text = "enhanced authentication is not supported; log in with a password, a token or a certificate";
    ProtocolFault::unless(
        connect.auth_method.is_none(),
        BAD_AUTHENTICATION_METHOD,
        text,
    )?;
    ProtocolFault::unless(
        connect.auth_data.is_none(),
        PROTOCOL_ERROR,
        "authentication data needs a method",
    )?;

    let may_lack_id = is_version_5 || is_clean && version == Version::V311;
    ProtocolFault::unless(
        may_lack_id || !connect.client_id.is_empty(),
        INVALID_CLIENT_ID,
        "this session needs a client id",
    )?;
    ProtocolFault::unless(
        door::listed_name(&connect.client_id) == &*connect.client_id,
        INVALID_CLIENT_ID,
        "a client id must not contain a token or a secret key, because lists and records show it",
    )?;

    Ok(ConnectPacket {
        limits: ClientLimits {
            version,
            packet_bytes_max: connect
                .max_packet_size
                .map_or(usize::MAX, |it| it.get() as usize),
            wants_reasons: connect.request_problem_info,
        },
        is_bridge,
        keep_alive: Duration::from_secs(connect.keep_alive.into()),
        proof: proof(connect.username.as_ref(), connect.password.as_ref()),
        connect: MqttConnect {
            client: (!connect.client_id.is_empty()).then(|| (*connect.client_id).into()),
            is_clean,
            protocol: match version {
                Version::V31 => Protocol::V31,
                Version::V311 => Protocol::V311,
                Version::V5 => Protocol::V5,
            },
            keep_alive_seconds: connect.keep_alive,
            expiry: (is_version_5 || is_clean)
                .then_some(SessionExpiry(connect.session_expiry_interval_secs)),
            will: connect.last_will.map(will).transpose()?,
            stops_at_refusal: !is_version_5,
            is_abandoned: Arc::default(),
            options: Options {
                window: (connect.receive_max).map_or(WINDOW_MAX, |it| it.get().min(WINDOW_MAX)),
                receive_max: is_version_5.then_some(RECEIVE_MAX),
                client_bytes: connect.client_id.len(),
            },
        },
    })
}

/// Returns the credentials in a CONNECT.
///
/// A user name without a password is ignored, so that the client's certificate decides the login. The exception is a
/// user name that is a token. It is accepted because some devices can set only that field.
fn proof(user: Option<&ByteString>, password: Option<&Bytes>) -> Option<LoginProof> {
    let user = user.map_or("", |it| it);
    match password
        .filter(|it| !it.is_empty())
        .map(|it| str::from_utf8(it))
    {
        Some(Ok(password)) => Some(LoginProof::of_password(user, password)),
        Some(Err(_)) => Some(LoginProof::Malformed("a password is UTF-8 text")),
        None if login::is_jwt(user) => Some(LoginProof::of_token(user)),
        None => Token::parse(user).map(LoginProof::Token),
    }
}

fn will(will: v5::LastWill) -> Result<Will, ProtocolFault> {
    let publish = Publish {
        dup: false,
        retain: will.retain,
        qos: will.qos,
        topic: will.topic,
        packet_id: None,
        payload: will.message,
        properties: Some(v5::PublishProperties {
            correlation_data: will.correlation_data,
            message_expiry_interval: will.message_expiry_interval,
            content_type: will.content_type,
            user_properties: will.user_properties,
            is_utf8_payload: will.is_utf8_payload.unwrap_or_default(),
            response_topic: will.response_topic,
            ..v5::PublishProperties::default()
        }),
    };
    Ok(Will {
        message: message(publish)?.detached(),
        delay_seconds: will.will_delay_interval_sec.unwrap_or_default(),
    })
}
