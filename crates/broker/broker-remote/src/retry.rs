//! Decides which requests may be resent after their link broke.

use std::time::Duration;

use super::message::queues::QueueRequest;
use super::message::{GroupRequest, RequestKind};

impl RequestKind {
    /// Returns true if the request is safe to repeat even though it may have arrived.
    pub(super) const fn is_repeatable(&self) -> bool {
        match self {
            // Reads.
            Self::Fetch { .. }
            | Self::Poll(_)
            | Self::Resolve { .. }
            | Self::Extents { .. }
            | Self::Lags { .. }
            | Self::Last { .. }
            | Self::Seek { .. }
            | Self::Batches { .. }
            | Self::Producers { .. }
            | Self::IdWindow { .. }
            | Self::Pull { .. }
            | Self::Await { .. }
            | Self::Watch { .. }
            | Self::Logs { .. }
            | Self::Stats
            | Self::Listeners
            | Self::Replicas { .. }
            | Self::Groups { .. }
            | Self::Survey(_)
            | Self::Visits { .. }
            | Self::Publishers { .. }
            | Self::Understands { .. }
            // Idempotent writes: they name an offset or a state.
            | Self::Push { .. }
            | Self::Tell { .. }
            | Self::DeleteRecords { .. }
            | Self::Subscribe { .. }
            | Self::ChangeSubscriptions { .. }
            | Self::Profiles { .. }
            | Self::Ended { .. }
            | Self::Health(_)
            | Self::Ages { .. } => true,
            Self::Scheduled(request) => request.operation.is_repeatable(),
            // Everything else is repeated by its caller, if at all: an append only under a producer id, a follower's
            // fetch in a new session, a group's request at the current coordinator.
            _ => false,
        }
    }

    /// Subtracts the time that a long poll has already waited. Returns how much was subtracted.
    pub(super) fn shorten_wait(&mut self, waited: Duration) -> Duration {
        let wait = match self {
            Self::Fetch { wait, .. } | Self::Await { wait, .. } | Self::Watch { wait, .. } => wait,
            Self::Poll(poll) => &mut poll.wait,
            _ => return Duration::ZERO,
        };
        let subtracted = waited.min(*wait);
        *wait = wait.saturating_sub(subtracted);
        subtracted
    }
}

impl GroupRequest {
    /// Turns the request into its retry, after an attempt that took `waited`.
    pub fn prepare_retry(&mut self, waited: Duration) {
        match self {
            Self::Poll(poll) | Self::PollAfter(poll, _) | Self::PollWith(poll, _) => {
                poll.wait = poll.wait.saturating_sub(waited);
            }
            Self::PollTopics(poll) => poll.wait = poll.wait.saturating_sub(waited),
            Self::Queue(request) => {
                if let QueueRequest::Take(take, id) = &mut **request {
                    take.wait = take.wait.saturating_sub(waited);
                    id.retries += 1;
                }
            }
            _ => {}
        }
    }
}
