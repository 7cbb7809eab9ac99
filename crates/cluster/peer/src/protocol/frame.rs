//! Frames, which multiplex calls on one connection.
//!
//! | bytes | field | |
//! |---|---|---|
//! | 0..4 | length | u32, bytes after this field: 10 to `PEER_FRAME_BYTES_MAX` − 4 |
//! | 4..12 | call | u64, chosen by the caller; 0 for pings, goodbyes, busy and progress reports |
//! | 12 | kind | see [`FrameKind`] |
//! | 13 | detail | request: the service; failure: 1 not processed, 2 failed; goodbye: the code; progress report: the [`Rate`]; else 0 |
//! | 14.. | body | request, answer: the payload, or a [`CompressedBody`]; failure, goodbye: the reason in UTF-8; else empty |
//!
//! A progress report ([`Frame::Receiving`]) is encoded as a cancel frame if the caller sends it, and as a busy frame if
//! the server does. Earlier releases therefore ignore it.

use std::num::NonZeroU8;

use bytes::Bytes;
use model::limits;
use thiserror::Error;

use super::{CompressedBody, Rate};
use crate::error::{Rejection, RejectionCode};
use crate::numbered::numbered;

pub const FRAME_HEADER_BYTES: usize = 14;
const LENGTH_FIELD_BYTES: usize = 4;
const NOT_TAKEN: u8 = 1;
const FAILED: u8 = 2;

/// The reason text of the failure frame that stands for [`Frame::UnknownService`]. Every release sends and compares
/// exactly these bytes.
const UNKNOWN_SERVICE: &[u8] = b"this version has no such service";

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Frame {
    Request {
        /// The call id, unique among the pending calls of this connection.
        call: u64,
        /// The service number, which this release may not know.
        service: u8,
        body: Bytes,
    },
    Answer {
        call: u64,
        body: Bytes,
    },
    /// A compressed request if `service` is set, and otherwise a compressed answer. Every release that passes the
    /// handshake can decode it.
    Compressed {
        call: u64,
        service: Option<u8>,
        body: CompressedBody,
    },
    /// The call failed, and no response will follow.
    Failure {
        call: u64,
        /// True if the request may have had an effect.
        taken: bool,
        reason: String,
    },
    /// The request was not processed, because the server has no such service on this lane. Sent as a failure frame.
    UnknownService {
        call: u64,
    },
    Cancel {
        call: u64,
    },
    /// The server accepts no new requests. If the code is [`RejectionCode::Closing`], it still responds to the requests
    /// that it has accepted.
    Goodbye {
        code: RejectionCode,
        reason: String,
    },
    /// A keep-alive from a server that has paused reading.
    Busy,
    /// A progress report: the sender of this report is in the middle of receiving a frame, whose bytes arrive at this
    /// rate.
    Receiving(Role, Rate),
}

/// An end of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Caller,
    Server,
}

impl Frame {
    pub fn from_parts(header: FrameHeader, body: Bytes) -> Result<Self, FrameError> {
        let FrameHeader { call, detail, .. } = header;
        let rate = NonZeroU8::new(detail).filter(|_| call == 0);
        let report = |role| rate.map(|it| Self::Receiving(role, Rate(it)));

        match header.kind {
            FrameKind::Request => Ok(Self::Request {
                call,
                service: detail,
                body,
            }),
            FrameKind::Answer => Ok(Self::Answer { call, body }),
            kind @ (FrameKind::CompressedRequest | FrameKind::CompressedAnswer) => {
                Ok(Self::Compressed {
                    call,
                    service: (kind == FrameKind::CompressedRequest).then_some(detail),
                    body: CompressedBody::parse(body)?,
                })
            }
            FrameKind::Failure if detail == NOT_TAKEN && body == UNKNOWN_SERVICE => {
                Ok(Self::UnknownService { call })
            }
            FrameKind::Failure => Ok(Self::Failure {
                call,
                taken: detail != NOT_TAKEN,
                reason: reason(&body)?,
            }),
            FrameKind::Cancel | FrameKind::Busy if !body.is_empty() => Err(FrameError::Body),
            FrameKind::Cancel => Ok(report(Role::Caller).unwrap_or(Self::Cancel { call })),
            FrameKind::Busy => Ok(report(Role::Server).unwrap_or(Self::Busy)),
            FrameKind::Goodbye => Ok(Self::Goodbye {
                code: RejectionCode::received(detail),
                reason: reason(&body)?,
            }),
        }
    }

    /// Compresses a request or an answer, if that makes it smaller.
    #[must_use]
    pub fn compressed(self) -> Self {
        let (call, service, body) = match &self {
            Self::Request {
                call,
                service,
                body,
            } => (*call, Some(*service), body),
            Self::Answer { call, body } => (*call, None, body),
            _ => return self,
        };
        CompressedBody::of(body).map_or(self, |body| Self::Compressed {
            call,
            service,
            body,
        })
    }

    /// Undoes [`Self::compressed`].
    pub fn expanded(self) -> Result<Self, FrameError> {
        let Self::Compressed {
            call,
            service,
            body,
        } = self
        else {
            return Ok(self);
        };
        let body = body.expand()?;
        Ok(match service {
            Some(service) => Self::Request {
                call,
                service,
                body,
            },
            None => Self::Answer { call, body },
        })
    }

    /// Encodes the frame as a header and a body. The caller must respect [`limits::PEER_FRAME_BYTES_MAX`].
    pub fn into_parts(self) -> ([u8; FRAME_HEADER_BYTES], Bytes) {
        let (call, kind, detail, body) = match self {
            Self::Request {
                call,
                service,
                body,
            } => (call, FrameKind::Request, service, body),
            Self::Answer { call, body } => (call, FrameKind::Answer, 0, body),
            Self::Compressed {
                call,
                service,
                body,
            } => match service {
                Some(service) => (
                    call,
                    FrameKind::CompressedRequest,
                    service,
                    body.into_bytes(),
                ),
                None => (call, FrameKind::CompressedAnswer, 0, body.into_bytes()),
            },
            Self::Failure {
                call,
                taken,
                reason,
            } => {
                let detail = if taken { FAILED } else { NOT_TAKEN };
                (call, FrameKind::Failure, detail, shortened(reason))
            }
            Self::UnknownService { call } => {
                (call, FrameKind::Failure, NOT_TAKEN, UNKNOWN_SERVICE.into())
            }
            Self::Cancel { call } => (call, FrameKind::Cancel, 0, Bytes::new()),
            Self::Goodbye { code, reason } => {
                (0, FrameKind::Goodbye, code as u8, shortened(reason))
            }
            Self::Busy => (0, FrameKind::Busy, 0, Bytes::new()),
            Self::Receiving(Role::Caller, rate) => {
                (0, FrameKind::Cancel, rate.0.get(), Bytes::new())
            }
            Self::Receiving(Role::Server, rate) => (0, FrameKind::Busy, rate.0.get(), Bytes::new()),
        };
        let body_bytes = body.len();
        let header = FrameHeader {
            call,
            kind,
            detail,
            body_bytes,
        };
        (header.encode(), body)
    }

    pub fn wire_bytes(&self) -> usize {
        let body_bytes = match self {
            Self::Request { body, .. } | Self::Answer { body, .. } => body.len(),
            Self::Compressed { body, .. } => body.wire_bytes(),
            Self::Failure { reason, .. } | Self::Goodbye { reason, .. } => reason.len(),
            Self::UnknownService { .. } => UNKNOWN_SERVICE.len(),
            Self::Cancel { .. } | Self::Busy | Self::Receiving(..) => 0,
        };
        FRAME_HEADER_BYTES + body_bytes
    }
}

impl From<Rejection> for Frame {
    fn from(rejection: Rejection) -> Self {
        Self::Goodbye {
            code: rejection.code,
            reason: rejection.reason,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FrameHeader {
    pub call: u64,
    pub kind: FrameKind,
    /// The service, failure type, rejection code or rate, depending on `kind`.
    pub detail: u8,
    /// The body length: at most [`limits::PEER_FRAME_BYTES_MAX`] minus the header.
    pub body_bytes: usize,
}

impl FrameHeader {
    /// Decodes the header at the start of `bytes`, or returns `None` if it is incomplete. Rejects an oversized body
    /// before any memory is allocated for it.
    pub fn decode(bytes: &[u8]) -> Result<Option<Self>, FrameError> {
        let Some((header, _)) = bytes.split_first_chunk::<FRAME_HEADER_BYTES>() else {
            return Ok(None);
        };
        let [l0, l1, l2, l3, c0, c1, c2, c3, c4, c5, c6, c7, kind, detail] = *header;
        let kind = FrameKind::from_number(kind).ok_or(FrameError::Kind(kind))?;
        let body_bytes = body_bytes(u32::from_be_bytes([l0, l1, l2, l3]))?;
        if body_bytes > kind.body_bytes_max() {
            return Err(FrameError::Body);
        }
        Ok(Some(Self {
            call: u64::from_be_bytes([c0, c1, c2, c3, c4, c5, c6, c7]),
            kind,
            detail,
            body_bytes,
        }))
    }

    fn encode(self) -> [u8; FRAME_HEADER_BYTES] {
        let length = FRAME_HEADER_BYTES - LENGTH_FIELD_BYTES + self.body_bytes;
        let length = u32::try_from(length).unwrap_or(u32::MAX);
        let [l0, l1, l2, l3] = length.to_be_bytes();
        let [c0, c1, c2, c3, c4, c5, c6, c7] = self.call.to_be_bytes();
        let kind = self.kind as u8;
        let detail = self.detail;
        [l0, l1, l2, l3, c0, c1, c2, c3, c4, c5, c6, c7, kind, detail]
    }
}

numbered! {
    /// The frame type. The caller sends requests and `Cancel`; the server sends the rest.
    pub enum FrameKind {
        Request = 1,
        Answer = 2,
        Failure = 3,
        Cancel = 4,
        Goodbye = 5,
        Busy = 6,
        CompressedRequest = 7,
        CompressedAnswer = 8,
    }
}

impl FrameKind {
    /// Returns the body limit of this kind. The limit on the whole frame applies as well.
    const fn body_bytes_max(self) -> usize {
        match self {
            Self::Request | Self::Answer | Self::CompressedRequest | Self::CompressedAnswer => {
                limits::PEER_FRAME_BYTES_MAX
            }
            Self::Failure | Self::Goodbye => limits::PEER_REASON_BYTES_MAX,
            Self::Cancel | Self::Busy => 0,
        }
    }
}

/// A protocol violation, which closes the connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum FrameError {
    /// The frame is shorter than a header, or longer than its sender's limit.
    #[error("a frame of {0} bytes")]
    Length(u32),
    #[error("a frame of the unknown kind {0}")]
    Kind(u8),
    /// The body is unexpected, too long for the kind, not valid zstd, or a reason that is not UTF-8.
    #[error("the body of a frame does not fit its kind")]
    Body,
    /// The frame was sent in the wrong direction, or reuses a pending call id.
    #[error("a frame that is out of place")]
    Unexpected,
}

fn body_bytes(length: u32) -> Result<usize, FrameError> {
    let error = FrameError::Length(length);
    let total = usize::try_from(length)
        .ok()
        .and_then(|length| length.checked_add(LENGTH_FIELD_BYTES))
        .ok_or(error)?;
    if total > limits::PEER_FRAME_BYTES_MAX {
        return Err(error);
    }
    total.checked_sub(FRAME_HEADER_BYTES).ok_or(error)
}

fn reason(body: &[u8]) -> Result<String, FrameError> {
    if body.len() > limits::PEER_REASON_BYTES_MAX {
        return Err(FrameError::Body);
    }
    let text = str::from_utf8(body).map_err(|_| FrameError::Body)?;
    Ok(text.to_owned())
}

/// Truncates a reason to the length that peers accept.
pub(super) fn shortened(reason: String) -> Bytes {
    let end = reason.floor_char_boundary(limits::PEER_REASON_BYTES_MAX);
    Bytes::from(reason).slice(..end)
}
