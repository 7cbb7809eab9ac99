//! The handshake that authenticates both nodes before any frame is sent.
//!
//! ```text
//! dialler                          answerer
//! hello                        ->
//!                              <-  hello, proof
//! proof                        ->
//!                              <-  welcome
//! ```
//!
//! Either side may send a refusal in place of any message except the first, and then closes the connection. Each side
//! checks, in this order:
//!
//! 1. that there is a common protocol version;
//! 2. the cluster key;
//! 3. that the certificate covers the claimed node id and role;
//! 4. that the peer is the expected node (dialler only);
//! 5. that the peer's release is recent enough;
//! 6. that the cluster ids do not conflict;
//! 7. its [`AdmissionPolicy`].

mod proof;

use std::io;
use std::time::Duration;

use bytes::Bytes;
use catalog::{OLDEST_PEER_VERSION, PeerIdentity, Refusal};
use model::{NodeId, limits};
use rustls_pki_types::CertificateDer;
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

use self::proof::{Role, Transcript};
use crate::error::{Rejection, RejectionCode};
use crate::protocol::{
    Hello, MESSAGE_HEADER_BYTES, Message, MessageError, NEWEST_VERSION, NONCE_BYTES, PROOF_BYTES,
    VERSION, body_bytes,
};
use crate::{AdmissionPolicy, ClusterKeys, Lane, PeerTimings, Release, security};

/// Time for a rejected peer to read the reason before the socket is closed.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) trait Duplex: AsyncRead + AsyncWrite + Unpin {}

impl<S: AsyncRead + AsyncWrite + Unpin> Duplex for S {}

#[derive(Clone, Copy)]
pub(crate) struct LocalSide<'a> {
    pub(crate) admission: &'a dyn AdmissionPolicy,
    pub(crate) keys: Option<&'a ClusterKeys>,
    pub(crate) their_certificate: Option<&'a CertificateDer<'static>>,
    /// The TLS channel binding, equal on both sides. Zeros without TLS.
    pub(crate) binding: [u8; 32],
}

#[derive(Debug)]
pub(crate) struct Session {
    /// The identity that this node presented.
    pub(crate) we: PeerIdentity,
    /// The identity that the peer presented.
    pub(crate) they: PeerIdentity,
    pub(crate) release: Release,
    pub(crate) lane: Lane,
}

impl Session {
    pub(crate) fn has_edge(&self) -> bool {
        self.we.is_edge() || self.they.is_edge()
    }

    /// If one end is an edge node, returns the idle time after which the caller sends a ping. Returns `None` for other
    /// connections, which ping continuously.
    pub(crate) fn keep_alive(&self, timings: &PeerTimings) -> Option<Duration> {
        self.has_edge().then_some(match self.lane {
            Lane::Callback => timings.callback_keep_alive,
            Lane::Control | Lane::Data | Lane::Bulk => timings.edge_keep_alive,
        })
    }
}

#[derive(Debug, Error)]
pub(crate) enum HandshakeError {
    #[error(transparent)]
    Rejected(#[from] Rejection),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Runs the client side of the handshake. Rejects any node but `expected`, if given.
pub(crate) async fn dial<S: Duplex>(
    stream: &mut S,
    local: LocalSide<'_>,
    lane: Lane,
    expected: Option<NodeId>,
) -> Result<Session, HandshakeError> {
    let outcome = run_client(stream, local, lane, expected).await;
    send_refusal(stream, outcome).await
}

pub(crate) async fn answer<S: Duplex>(
    stream: &mut S,
    local: LocalSide<'_>,
) -> Result<Session, HandshakeError> {
    let outcome = run_server(stream, local).await;
    send_refusal(stream, outcome).await
}

async fn run_client<S: Duplex>(
    stream: &mut S,
    local: LocalSide<'_>,
    lane: Lane,
    expected: Option<NodeId>,
) -> Result<Session, HandshakeError> {
    let (we, our_hello) = local.hello(lane)?;
    stream.write_all(&our_hello).await?;
    stream.flush().await?;

    let (their_hello, they) = read_hello(stream).await.map_err(distrust_refusal)?;
    let transcript = Transcript {
        binding: local.binding,
        dialler: &our_hello,
        answerer: &their_hello,
    };

    // The server proves its identity first. This node sends its own proof only after all checks have passed.
    let proof = read_proof(stream).await.map_err(distrust_refusal)?;
    transcript.check(Role::Answerer, local.keys, they.has_key, proof)?;
    local.check_certificate(&they.claim)?;
    check_expected(expected, they.claim.id)?;
    let release = check_release(they.release, they.claim.id)?;
    local.admit(&we, &they.claim)?;

    let proof = transcript.prove(Role::Dialler, local.keys)?;
    send(stream, &Message::Proof(proof)).await?;
    match read(stream).await?.1 {
        Message::Welcome { version: VERSION } => Ok(Session {
            we,
            they: they.claim,
            release,
            lane,
        }),
        _ => Err(unexpected().into()),
    }
}

async fn run_server<S: Duplex>(
    stream: &mut S,
    local: LocalSide<'_>,
) -> Result<Session, HandshakeError> {
    let (their_hello, they) = read_hello(stream).await?;
    let (we, our_hello) = local.hello(they.lane)?;
    let transcript = Transcript {
        binding: local.binding,
        dialler: &their_hello,
        answerer: &our_hello,
    };
    let proof = transcript.prove(Role::Answerer, local.keys)?;
    let reply = [our_hello.clone(), Message::Proof(proof).encode()].concat();
    stream.write_all(&reply).await?;
    stream.flush().await?;
    let proof = read_proof(stream).await?;
    transcript.check(Role::Dialler, local.keys, they.has_key, proof)?;
    local.check_certificate(&they.claim)?;
    let release = check_release(they.release, they.claim.id)?;
    local.admit(&we, &they.claim)?;
    send(stream, &Message::Welcome { version: VERSION }).await?;
    Ok(Session {
        we,
        they: they.claim,
        release,
        lane: they.lane,
    })
}

impl LocalSide<'_> {
    fn hello(&self, lane: Lane) -> Result<(PeerIdentity, Bytes), HandshakeError> {
        let claim = self.admission.claim();
        let hello = Hello {
            newest: NEWEST_VERSION,
            oldest: VERSION,
            lane,
            has_key: self.keys.is_some(),
            nonce: random::<NONCE_BYTES>()?,
            claim: claim.clone(),
            release: Some(Release::own()),
        };
        Ok((claim, Message::Hello(hello).encode()))
    }

    fn check_certificate(&self, claim: &PeerIdentity) -> Result<(), Rejection> {
        let Some(certificate) = self.their_certificate else {
            return Ok(());
        };
        if security::is_for_edge(certificate) && !claim.is_edge() {
            let reason = "the certificate is that of an edge node; start the node with --edge";
            return Err(Rejection::ours(RejectionCode::Certificate, reason));
        }
        if security::names(certificate, claim.id) {
            return Ok(());
        }
        let reason = match claim.id {
            Some(id) => format!(
                "the certificate is not that of node {id}; give each node the one that was made for its id"
            ),
            None => "the certificate is not that of a node".to_owned(),
        };
        Err(Rejection::ours(RejectionCode::Certificate, reason))
    }

    /// Checks the peer with [`AdmissionPolicy`]. Also compares the cluster ids, because an empty catalog admits every node.
    fn admit(&self, we: &PeerIdentity, they: &PeerIdentity) -> Result<(), Rejection> {
        check_clusters(we, they)?;
        self.admission.admit(they)?;
        Ok(())
    }
}

/// Downgrades a refusal from a peer that has not authenticated yet to `NotAdmitted`, unless it concerns only the
/// connection.
///
/// Codes such as `Removed` make this node exit, so they are accepted only from an authenticated member.
fn distrust_refusal(error: HandshakeError) -> HandshakeError {
    use RejectionCode::{Certificate, Closing, Key, Protocol, Transport, Version};
    match error {
        HandshakeError::Rejected(rejection) => {
            let may_say = matches!(
                rejection.code,
                Certificate | Closing | Key | Protocol | Transport | Version
            );
            let code = if may_say {
                rejection.code
            } else {
                RejectionCode::NotAdmitted
            };
            Rejection { code, ..rejection }.into()
        }
        error => error,
    }
}

/// Rejects a peer whose release is too old. Both nodes log the same reason, so the reason names the node that must be
/// upgraded.
fn check_release(release: Option<Release>, node: Option<NodeId>) -> Result<Release, Rejection> {
    release
        .filter(|it| it.commands >= OLDEST_PEER_VERSION)
        .ok_or_else(|| {
            let node = node.map_or_else(|| "a new node".to_owned(), |id| format!("node {id}"));
            let reason = format!(
                "{node} runs a release before 0.3.0; upgrade all nodes to 0.3.0 first, or stop them all and start this \
                 release on each"
            );
            Rejection::ours(RejectionCode::Version, reason)
        })
}

fn check_clusters(we: &PeerIdentity, they: &PeerIdentity) -> Result<(), Refusal> {
    match (we.cluster, they.cluster) {
        (Some(ours), Some(theirs)) if ours != theirs => Err(Refusal::OtherCluster { theirs, ours }),
        _ => Ok(()),
    }
}

fn check_expected(expected: Option<NodeId>, found: Option<NodeId>) -> Result<(), Rejection> {
    let Some(expected) = expected else {
        return Ok(());
    };
    if found == Some(expected) {
        return Ok(());
    }
    let found = found.map_or_else(|| "one without an id".to_owned(), |id| format!("node {id}"));
    Err(Rejection::ours(
        RejectionCode::OtherNode,
        format!("node {expected} was dialled, and {found} answered"),
    ))
}

async fn read_hello<S: Duplex>(stream: &mut S) -> Result<(Bytes, Hello), HandshakeError> {
    match read(stream).await? {
        (bytes, Message::Hello(hello)) => Ok((bytes, hello)),
        _ => Err(unexpected().into()),
    }
}

async fn read_proof<S: Duplex>(
    stream: &mut S,
) -> Result<Option<[u8; PROOF_BYTES]>, HandshakeError> {
    match read(stream).await?.1 {
        Message::Proof(proof) => Ok(proof),
        _ => Err(unexpected().into()),
    }
}

/// Reads the next message, and returns it with its raw bytes. A refusal becomes an error.
async fn read<S: Duplex>(stream: &mut S) -> Result<(Bytes, Message), HandshakeError> {
    let header = read_header(stream).await?;
    let mut bytes = vec![0; MESSAGE_HEADER_BYTES + body_bytes(&header).map_err(malformed)?];
    let (start, body) = bytes.split_at_mut(MESSAGE_HEADER_BYTES);
    start.copy_from_slice(&header);
    stream.read_exact(body).await?;
    match Message::decode(&header, body).map_err(malformed)? {
        Message::Refusal { code, reason } => Err(Rejection::theirs(code, reason).into()),
        message => Ok((bytes.into(), message)),
    }
}

async fn read_header<S: Duplex>(
    stream: &mut S,
) -> Result<[u8; MESSAGE_HEADER_BYTES], HandshakeError> {
    let mut header = [0; MESSAGE_HEADER_BYTES];
    let mut unfilled = header.as_mut_slice();
    while !unfilled.is_empty() {
        if stream.read_buf(&mut unfilled).await? == 0 {
            // The partial header may be a TLS alert, which is shorter than a message header.
            return Err(match body_bytes(&header) {
                Err(MessageError::Tls) => malformed(MessageError::Tls).into(),
                _ => io::Error::from(io::ErrorKind::UnexpectedEof).into(),
            });
        }
    }
    Ok(header)
}

async fn send<S: Duplex>(stream: &mut S, message: &Message) -> io::Result<()> {
    stream.write_all(&message.encode()).await?;
    stream.flush().await
}

/// Sends a refusal to the peer if this node rejected it, and returns `outcome` unchanged.
async fn send_refusal<S: Duplex>(
    stream: &mut S,
    outcome: Result<Session, HandshakeError>,
) -> Result<Session, HandshakeError> {
    if let Err(HandshakeError::Rejected(rejection)) = &outcome
        && rejection.by == crate::RejectingSide::Us
    {
        let refusal = Message::Refusal {
            code: rejection.code,
            reason: rejection.reason.clone(),
        };
        let _unread = send(stream, &refusal).await;
        close_gracefully(stream).await;
    }
    outcome
}

/// Shuts down the write side and drains the input. Closing a socket with unread input sends a TCP reset, which can
/// discard our last message before the peer reads it.
pub(crate) async fn close_gracefully<S: Duplex>(stream: &mut S) {
    let close = async {
        stream.shutdown().await?;
        let mut rest = stream.take(limits::PEER_HANDSHAKE_BYTES_MAX as u64);
        tokio::io::copy(&mut rest, &mut tokio::io::sink()).await
    };
    // Best effort: a slow peer may miss the last message.
    let _late = timeout(LINGER_TIMEOUT, close).await;
}

fn malformed(error: MessageError) -> Rejection {
    let code = match error {
        MessageError::Tls => RejectionCode::Transport,
        MessageError::Version { .. } => RejectionCode::Version,
        MessageError::Magic | MessageError::Malformed => RejectionCode::Protocol,
    };
    Rejection::ours(code, error.to_string())
}

fn unexpected() -> Rejection {
    Rejection::ours(
        RejectionCode::Protocol,
        "a message of the handshake is out of place",
    )
}

fn random<const N: usize>() -> Result<[u8; N], io::Error> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(io::Error::other)?;
    Ok(bytes)
}
