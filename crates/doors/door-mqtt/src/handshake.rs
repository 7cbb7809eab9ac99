//! The beginning of a connection: CONNECT, the login, and CONNACK. The broker does nothing for a client before its login.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use broker::AccessError;
use bytes::BytesMut;
use door::{Door, IncomingClient};
use listener::{Connection, LimitError};
use login::LoginProof;
use model::ErrorClass;
use mqtt::ClientId;
use mqtt::presence::{RefusalEvent, RefusedPacket};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use crate::connection::{EstablishedSession, Transport};
use crate::decode::{ConnectPacket, Decoder, decode_connect, version_of};
use crate::encode::{ClientLimits, ConnAck};
use crate::fault::{
    BAD_LOGIN, BUSY, MALFORMED, NOT_AUTHORIZED, ProtocolFault, QUOTA_EXCEEDED, SHUTTING_DOWN,
    UNAVAILABLE,
};
use crate::frame::Version;
use crate::input::{Input, ReadError};

/// The size limit of a CONNECT, which is enough for five fields of the maximum size. Later packets may be this large
/// too, even if the topics have a lower limit.
const CONNECT_BYTES_MAX: usize = 384 << 10;
/// The time for which a refused client may keep its connection.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of bytes in a CONNECT up to its protocol level.
const VERSION_BYTES_MAX: usize = 14;

/// The identity that a client has claimed so far, which is used to report a refusal.
#[derive(Debug)]
struct ClaimedIdentity {
    address: SocketAddr,
    client: Option<ClientId>,
    user: Option<String>,
}

/// Performs the handshake. Returns `None` if the client is refused or has disconnected.
pub(crate) async fn accept(
    door: &Door,
    mut stream: &mut dyn Transport,
    connection: &Connection,
    forwarded_for: &[Vec<u8>],
) -> Option<EstablishedSession> {
    let before_login = Arc::clone(door.budget());
    let mut input = Input::new(before_login, BytesMut::new(), CONNECT_BYTES_MAX);
    let mut limits = ClientLimits::of(Version::V311);
    let forwarded_for = || forwarded_for.iter().map(Vec::as_slice);
    let visitor_with = |proof| door.visitor(connection, proof, None, forwarded_for());
    let mut identity = ClaimedIdentity::at(visitor_with(None).address);

    let opened = door.unless_closing(async {
        let packet = receive_connect(&mut input, &mut stream, &mut limits.version);
        let packet = timeout(door.limits().header_timeout, packet)
            .await
            .map_err(|_| ReadError::Gone)??;
        limits = packet.limits;
        let decoder = Decoder::new(&packet);
        let keep_alive = packet.keep_alive;
        let has_id = packet.connect.client.is_some();

        let visitor = visitor_with(packet.proof);
        identity.client.clone_from(&packet.connect.client);
        identity.user = (visitor.proof.user()).map(|it| door::listed_name(it).to_owned());
        let door = log_in(door, &visitor, &|| visitor_with(None)).await;
        let door = door.map_err(|error| ReadError::Fault(login_fault(&error, &visitor.proof)))?;

        let is_abandoned = Arc::clone(&packet.connect.is_abandoned);
        let session = tokio::select! {
            biased;
            never = watch_for_end(&mut *stream, &mut input.buffer, &is_abandoned) => match never {},
            session = door.client().connect_mqtt(packet.connect) => session,
        };
        let session = session.map_err(|why| ReadError::Fault(why.into()))?;
        let budget = Arc::clone(door.budget());
        Ok((session, budget, decoder, keep_alive, has_id))
    });

    let opened = opened.await;
    match opened.unwrap_or_else(|why| Err(ReadError::Fault(ProtocolFault::new(SHUTTING_DOWN, why))))
    {
        Ok((session, budget, decoder, keep_alive, has_id)) => {
            connection.activity.set_agent(session.client_id());
            let packet_bytes_max = session.message_bytes_max().max(CONNECT_BYTES_MAX);

            let mut connack = BytesMut::new();
            let contents = ConnAck {
                is_resumed: session.is_resumed(),
                assigned_id: (!has_id).then(|| session.client_id()),
                packet_bytes_max,
            };
            limits.connack(&mut connack, contents);

            Some(EstablishedSession {
                session,
                input: Input::new(budget, input.buffer, packet_bytes_max),
                decoder,
                limits,
                keep_alive,
                connack,
            })
        }
        Err(ReadError::Gone) => None,
        Err(ReadError::Fault(fault)) => {
            identity.report(door, &fault);
            let mut connack = BytesMut::new();
            limits.refuse_connect(&mut connack, &fault);
            let _ = timeout(REFUSAL_TIMEOUT, end_with(stream, &connack)).await;
            None
        }
    }
}

/// Answers the CONNECT of a connection that the listener does not admit.
pub(crate) async fn refuse(stream: &mut dyn Transport, why: LimitError) {
    let answer = async {
        let mut received = Vec::new();
        while version_of(&received).is_none() && received.len() < VERSION_BYTES_MAX {
            received.push(stream.read_u8().await?);
        }
        end_with(stream, &refusal(why, &received)).await
    };
    let _ = timeout(REFUSAL_TIMEOUT, answer).await;
}

/// Logs and counts a connection that the listener does not admit.
pub(crate) fn report_limit(door: &Door, connection: &Connection, why: LimitError) {
    ClaimedIdentity::at(connection.client).report(door, &limit_fault(why));
}

/// Returns the CONNACK that refuses a client. The result is empty unless `received`, the client's input so far, reveals
/// its MQTT version.
pub(crate) fn refusal(why: LimitError, received: &[u8]) -> Vec<u8> {
    let fault = limit_fault(why);
    let mut connack = BytesMut::new();
    if let Some(version) = version_of(received) {
        ClientLimits::of(version).refuse_connect(&mut connack, &fault);
    }
    connack.into()
}

impl ClaimedIdentity {
    const fn at(address: SocketAddr) -> Self {
        Self {
            address,
            client: None,
            user: None,
        }
    }

    fn report(&self, door: &Door, fault: &ProtocolFault) {
        door.client().report_mqtt_refusal(RefusalEvent {
            packet: RefusedPacket::Connect,
            reason: fault.reason(),
            client: self.client.as_deref(),
            user: self.user.as_deref(),
            address: Some(self.address),
            name: None,
            why: &fault.text,
        });
    }
}

fn limit_fault(why: LimitError) -> ProtocolFault {
    match why {
        LimitError::PlainText => ProtocolFault::new(
            NOT_AUTHORIZED,
            "this node takes encrypted connections only; use TLS",
        ),
        why => ProtocolFault::new(UNAVAILABLE, why),
    }
}

/// Receives the CONNECT. Sets `version` as soon as it is known, so that the caller can refuse an invalid packet in the
/// client's protocol version.
async fn receive_connect(
    input: &mut Input,
    stream: &mut &mut dyn Transport,
    version: &mut Version,
) -> Result<ConnectPacket, ReadError> {
    loop {
        input.fill(stream).await?;
        *version = version_of(&input.buffer).unwrap_or(*version);
        let is_connect = input.buffer.first() == Some(&0x10);
        let frame = ProtocolFault::unless(
            is_connect,
            MALFORMED,
            "the first packet is not an MQTT CONNECT",
        )
        .and_then(|()| input.next_frame());
        if let Some(frame) = frame.map_err(ReadError::Fault)? {
            return decode_connect(frame, &mut input.buffer).map_err(ReadError::Fault);
        }
    }
}

/// Sets `has_ended` if the stream ends right after CONNECT. If the client has sent more packets without waiting for
/// CONNACK, it is served normally.
async fn watch_for_end(
    stream: &mut dyn Transport,
    buffer: &mut BytesMut,
    has_ended: &AtomicBool,
) -> Infallible {
    if buffer.is_empty() {
        match stream.read_u8().await {
            Ok(byte) => buffer.extend_from_slice(&[byte]),
            Err(_) => has_ended.store(true, SeqCst),
        }
    }
    std::future::pending().await
}

/// Logs the client in. If its name and password are wrong, falls back to its certificate. Some firmware cannot leave
/// those fields empty, and Mosquitto ignores them with `use_identity_as_username`.
async fn log_in(
    door: &Door,
    visitor: &IncomingClient,
    without_password: &(dyn Fn() -> IncomingClient + Sync),
) -> Result<Door, AccessError> {
    if let Some(door) = door.authenticate_now(visitor) {
        return Ok(door);
    }
    let outcome = door.authenticate(visitor).await;
    if let (Err(AccessError::NoLogin(_)), LoginProof::Password { .. }) = (&outcome, &visitor.proof)
    {
        let certified = without_password();
        let principal = door.client().recognise(&certified.proof, None);
        if principal.is_some_and(|it| it.user().is_some()) {
            return Box::pin(door.authenticate(&certified)).await;
        }
    }
    outcome
}

fn login_fault(error: &AccessError, proof: &LoginProof) -> ProtocolFault {
    let code = match (error, proof) {
        (AccessError::TooManyLogins, _) => BUSY,
        (AccessError::Connections(_), _) => QUOTA_EXCEEDED,
        _ if error.code().class() == ErrorClass::Transient => UNAVAILABLE,
        (_, LoginProof::None | LoginProof::Certificate { .. }) => NOT_AUTHORIZED,
        _ => BAD_LOGIN,
    };
    ProtocolFault::new(code, error)
}

async fn end_with(stream: &mut dyn Transport, packet: &[u8]) -> std::io::Result<()> {
    stream.write_all(packet).await?;
    stream.flush().await?;
    stream.shutdown().await
}
