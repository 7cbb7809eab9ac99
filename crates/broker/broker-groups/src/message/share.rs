//! The messages between a share group's coordinator and the nodes that its clients connect to.

use std::time::Duration;

use broker_api::{
    LeasedBatch, ShareAssignment, ShareFetch, ShareFetchOutcome, ShareGateway,
    ShareGroupConfigChange, ShareGroupDescription, ShareHeartbeat, ShareMemberError, ShareProgress,
    ShareSettings,
};
use broker_remote::codec::RpcFormat;
use model::limits::POLL_TIMEOUT_MAX;
use model::{Offset, PartitionIndex, TopicName};

use super::queues::TakeId;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ShareRequest {
    Heartbeat {
        group: String,
        beat: ShareHeartbeat,
    },
    Leave {
        group: String,
        member: String,
    },
    /// Settles leases and takes new messages. The [`ShareGateway`] is the node that the client is connected to, or
    /// `None` if that node is not in the catalog yet.
    Fetch(ShareFetch, TakeId, Option<ShareGateway>),
    /// Like `Fetch`, but the response may contain whole stored batches. The last field is
    /// [`ShareFetch::max_with_batch`], which the encoding of a [`ShareFetch`] does not include.
    FetchBatches(ShareFetch, TakeId, Option<ShareGateway>, usize),
    Describe {
        group: String,
    },
    Progress {
        group: String,
    },
    /// Moves a group to new offsets in some partitions of a topic. The group must have no members.
    Seek {
        group: String,
        topic: TopicName,
        offsets: Vec<(PartitionIndex, Offset)>,
    },
    /// Deletes a group's progress in a topic. The group must have no members.
    Forget {
        group: String,
        topic: TopicName,
    },
    Settings {
        group: String,
    },
    Configure {
        group: String,
        change: ShareGroupConfigChange,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ShareResponse {
    Done,
    Assigned(Result<ShareAssignment, ShareMemberError>),
    Fetched(ShareFetchOutcome),
    /// Like `Fetched`, plus the whole stored batches of each topic that has a queue. They are a separate field because
    /// the encoding of a [`ShareFetchOutcome`] does not include them.
    FetchedBatches(ShareFetchOutcome, Vec<Vec<LeasedBatch>>),
    Described(ShareGroupDescription),
    Progress(Vec<ShareProgress>),
    /// False if the group had no progress in the topic.
    Forgotten(bool),
    Settings(ShareSettings),
}

impl ShareRequest {
    pub fn group(&self) -> &str {
        match self {
            Self::Fetch(ShareFetch { group, .. }, ..)
            | Self::FetchBatches(ShareFetch { group, .. }, ..)
            | Self::Heartbeat { group, .. }
            | Self::Leave { group, .. }
            | Self::Describe { group }
            | Self::Progress { group }
            | Self::Seek { group, .. }
            | Self::Forget { group, .. }
            | Self::Settings { group }
            | Self::Configure { group, .. } => group,
        }
    }

    pub const fn may_create_group(&self) -> bool {
        matches!(
            self,
            Self::Heartbeat { .. } | Self::Seek { .. } | Self::Configure { .. }
        )
    }

    pub const fn prepare_retry(&mut self, waited: Duration) {
        if let Self::Fetch(fetch, id, _) | Self::FetchBatches(fetch, id, ..) = self {
            fetch.wait = fetch.wait.saturating_sub(waited);
            id.retries += 1;
        }
    }

    pub fn wait(&self) -> Duration {
        match self {
            Self::Fetch(fetch, ..) | Self::FetchBatches(fetch, ..) => {
                fetch.wait.min(POLL_TIMEOUT_MAX)
            }
            _ => Duration::ZERO,
        }
    }
}

wire::coded! { RpcFormat:
    enum ShareRequest {
        1 => Heartbeat { group, beat },
        2 => Leave { group, member },
        3 => Fetch(fetch, id, gateway),
        4 => Describe { group },
        5 => Progress { group },
        6 => Seek { group, topic, offsets },
        7 => Forget { group, topic },
        8 => Settings { group },
        9 => Configure { group, change },
        10 => FetchBatches(fetch, id, gateway, max_with_batch),
    }
    enum ShareResponse {
        1 => Done,
        2 => Assigned(assignment),
        3 => Fetched(fetched),
        4 => Described(group),
        5 => Progress(topics),
        6 => Forgotten(was_known),
        7 => Settings(settings),
        8 => FetchedBatches(fetched, batches),
    }
}
