//! Opens one authenticated connection.

use model::limits;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use crate::error::CallError;
use crate::handshake::{self, HandshakeError, LocalSide, Session};
use crate::peers::PeerContext;
use crate::retransmission_time;
use crate::transport::{self, Transport};
use crate::{Lane, PeerSecurity, Target, names};

pub(crate) async fn dial(
    shared: &PeerContext,
    to: &Target,
    lane: Lane,
) -> Result<(Session, Transport), CallError> {
    let timings = &shared.timings;
    let address = &to.address;

    let started = Instant::now();
    let known_round_trip = shared.link_meter(to.expect).round_trip();
    let for_loss = retransmission_time(known_round_trip.unwrap_or_default());
    let stream = match timeout(timings.connect + for_loss, names::connect(address)).await {
        Ok(stream) => stream.map_err(|error| unreachable(address, &error))?,
        Err(_) => return Err(unreachable(address, &"no connection in time")),
    };
    let round_trip = started.elapsed();
    if let Ok(own) = stream.local_addr() {
        shared.record_local_ip(own.ip());
    }

    let limit = (timings.handshake + retransmission_time(round_trip))
        .min(limits::PEER_HANDSHAKE_TIMEOUT_MAX);
    match timeout(limit, authenticate(shared, stream, to, lane)).await {
        Ok(Ok((session, transport))) => {
            shared.record_handshake(&session, transport.address.ip());
            shared.link_meter(session.they.id).on_round_trip(round_trip);
            Ok((session, transport))
        }
        Ok(Err(HandshakeError::Rejected(rejection))) => Err(rejection.into()),
        Ok(Err(HandshakeError::Io(error))) => Err(unreachable(address, &error)),
        Err(_) => Err(unreachable(address, &"no handshake in time")),
    }
}

async fn authenticate(
    shared: &PeerContext,
    stream: TcpStream,
    to: &Target,
    lane: Lane,
) -> Result<(Session, Transport), HandshakeError> {
    let mut transport = transport::connect(stream, &shared.security).await?;
    let local = LocalSide {
        admission: &*shared.admission,
        keys: shared.security.keys(),
        their_certificate: transport.certificate.as_ref(),
        binding: transport.binding,
    };
    let session = handshake::dial(&mut transport.stream, local, lane, to.expect).await;
    let session = session.map_err(|error| late_tls_error(error, &shared.security))?;
    Ok((session, transport))
}

pub(super) fn unreachable(address: &str, reason: &dyn std::fmt::Display) -> CallError {
    CallError::Unreachable {
        address: address.to_owned(),
        reason: reason.to_string(),
    }
}

/// Explains a TLS error that occurs at the first read. With TLS 1.3, a client learns only at that read that its
/// certificate was rejected.
fn late_tls_error(error: HandshakeError, security: &PeerSecurity) -> HandshakeError {
    match error {
        HandshakeError::Io(error) => transport::tls_error(error, security),
        HandshakeError::Rejected(rejection) => rejection.into(),
    }
}
