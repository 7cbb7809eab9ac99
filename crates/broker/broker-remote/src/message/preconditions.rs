//! The conditions under which a node serves a request.

use model::TopicId;

use super::{PartitionEpoch, RequestKind};

impl RequestKind {
    /// Returns the topic and partitions that the receiver must lead, if the request has that precondition.
    pub fn partitions(&self) -> Option<(TopicId, Vec<PartitionEpoch>)> {
        match self {
            Self::Append {
                topic, partition, ..
            }
            | Self::AppendQuickly {
                topic, partition, ..
            }
            | Self::AppendWithNodes {
                topic, partition, ..
            }
            | Self::DeleteRecords {
                topic, partition, ..
            }
            | Self::Seek {
                topic, partition, ..
            } => Some((*topic, vec![*partition])),
            Self::Fetch {
                topic, positions, ..
            } => Some((*topic, positions.iter().map(|(led, _)| *led).collect())),
            Self::Resolve {
                topic, partitions, ..
            }
            | Self::Extents { topic, partitions }
            | Self::Lags { topic, partitions }
            | Self::Last { topic, partitions } => Some((*topic, partitions.clone())),
            Self::Group { .. }
            | Self::Groups { .. }
            | Self::Survey(_)
            | Self::Scheduled(_)
            | Self::Visits { .. }
            | Self::Publishers { .. }
            | Self::Time
            | Self::Ages { .. }
            | Self::Follow { .. }
            | Self::Producers { .. }
            | Self::IdWindow { .. }
            | Self::Ended { .. }
            | Self::Understands { .. }
            | Self::Batches { .. }
            | Self::Push { .. }
            | Self::Tell { .. }
            | Self::Pull { .. }
            | Self::Await { .. }
            | Self::Subscribe { .. }
            | Self::Logs { .. }
            | Self::Take { .. }
            | Self::TakeWithNodes { .. }
            | Self::Stats
            | Self::Replicas { .. }
            | Self::Provisional { .. }
            | Self::Health(_)
            | Self::Profiles { .. }
            | Self::Listeners
            | Self::ChangeSubscriptions { .. }
            | Self::Watch { .. }
            | Self::Poll(_) => None,
        }
    }

    /// Returns true for requests that only describe a topic, where a partial result is acceptable.
    pub(crate) const fn describes(&self) -> bool {
        matches!(self, Self::Extents { .. } | Self::Lags { .. })
    }
}
