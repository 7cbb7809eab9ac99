//! Makes a client release the QoS 2 packet ids that it may still hold after a failure, before the session reuses one of
//! them.
//!
//! A client *holds* an id from a QoS 2 PUBLISH until its PUBREL, and drops any other PUBLISH with that id as a
//! duplicate.
//!
//! The session sends a PUBREL for each such id, and holds back its publishes until the PUBCOMPs arrive. Otherwise, if a
//! PUBREL and the next PUBLISH with the same id were both lost, the client would mistake the resent PUBLISH for a
//! duplicate.
//!
//! Some clients send no PUBCOMP for an id that they do not hold, so the wait has a timeout. After a timeout, the ids
//! used next are in doubt until the first PUBREC arrives, and a later connection sends their messages as new ones.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use model::Instant;
use sorted::SortedSet;

use super::OutboundPublish;
use crate::PacketId;

const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// The session's knowledge of which packet ids in its coordinator's range the client still holds.
#[derive(Debug)]
pub(super) enum HeldIds {
    Known,
    Unknown,
    Releasing(Box<PendingIdRelease>),
    /// The wait has timed out without PUBCOMPs for these ids.
    InDoubt(SortedSet<PacketId>),
}

#[derive(Debug)]
pub(super) struct PendingIdRelease {
    unconfirmed: SortedSet<PacketId>,
    pub(super) deadline: Instant,
    /// The publishes that are held back until the PUBCOMPs arrive, in the order of sending.
    pub(super) waiting: Vec<OutboundPublish>,
}

impl HeldIds {
    pub(super) fn releasing(now: Instant, ids: SortedSet<PacketId>) -> Self {
        if ids.is_empty() {
            return Self::Known;
        }
        Self::Releasing(Box::new(PendingIdRelease {
            unconfirmed: ids,
            deadline: now.after(RELEASE_TIMEOUT),
            waiting: Vec::new(),
        }))
    }

    /// Handles a PUBCOMP. If it was the last one missing, returns the publishes that may now be sent.
    pub(super) fn on_completion(&mut self, id: PacketId) -> Option<Vec<OutboundPublish>> {
        let unconfirmed = match self {
            Self::Releasing(release) => &mut release.unconfirmed,
            Self::InDoubt(unconfirmed) => unconfirmed,
            Self::Known | Self::Unknown => return None,
        };
        unconfirmed.remove(&id);
        if !unconfirmed.is_empty() {
            return None;
        }
        match core::mem::replace(self, Self::Known) {
            Self::Releasing(release) => Some(release.waiting),
            _ => Some(Vec::new()),
        }
    }

    /// Handles the PUBREC of an in-flight message. A PUBREC for an id that was released proves that the client has
    /// handled all the PUBRELs, because they were sent before the message.
    pub(super) fn on_receipt(&mut self, id: PacketId) {
        if matches!(self, Self::InDoubt(released) if released.contains(&id)) {
            *self = Self::Known;
        }
    }

    /// Returns the publishes whose wait has timed out.
    pub(super) fn on_tick(&mut self, now: Instant) -> Vec<OutboundPublish> {
        match self {
            Self::Releasing(release) if release.deadline <= now => {
                let waiting = core::mem::take(&mut release.waiting);
                *self = Self::InDoubt(core::mem::take(&mut release.unconfirmed));
                waiting
            }
            _ => Vec::new(),
        }
    }
}
