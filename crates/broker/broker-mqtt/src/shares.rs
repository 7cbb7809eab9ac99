//! Creates and deletes the queues of shared subscriptions. A queue exists while a session, connected or not, is a member.
//!
//! The coordinators know their own members, and are asked. The first member replaces a queue that an earlier clean-up has missed.

use std::time::Duration;

use broker_api::error::{GroupError, QueueError};
use broker_api::{NewQueue, Start};
use broker_coordinator::LOCAL_PARTITION;
use broker_groups::message::GroupRequest;
use broker_groups::message::queues::QueueRequest;
use broker_groups::shared_queue_name;
use futures_util::future::join_all;
use model::{PartitionIndex, TopicName};
use mqtt::coordinator::{COORDINATORS, Reply, Request};
use mqtt::{DEFAULT_TOPIC, Filter, Reason, Refusal, Share, Starts};
use tokio::time::sleep;
use wire::Cursor;

use crate::{Mqtt, SESSIONS, refusal};

/// Lets a member that is joining store its subscription, so that its queue is not deleted under it.
const CLEAN_UP_DELAY: Duration = Duration::from_secs(5);

pub(crate) fn queue_name(share: &Filter, topic: &TopicName) -> String {
    shared_queue_name(share, Some(topic).filter(|it| it.as_str() != DEFAULT_TOPIC))
}

impl Mqtt {
    /// Prepares the queues for a new member. `starts` must be older than the call: of two first members, each then resets the
    /// queue to a position before the other's SUBACK.
    pub(crate) async fn open_share(&self, share: &Filter, starts: &Starts) -> Result<(), Refusal> {
        let is_first = !self.may_have_members(share).await;
        for (topic, start) in starts {
            let name = queue_name(share, topic);
            if is_first {
                self.delete_queue(name.clone()).await;
            }
            let new = NewQueue {
                name,
                topic: Some((topic.clone(), Start::Cursor(Cursor::clone(start)))),
                settings: Default::default(),
            };
            match self
                .groups
                .call_group(GroupRequest::Queue(Box::new(QueueRequest::Create(new))))
                .await
            {
                // An operator has changed its settings.
                Ok(_) | Err(GroupError::Queue(QueueError::Exists)) => {}
                Err(error) if error.code().is_transient() => {
                    // A node that is cut off can serve only a queue that it knows.
                    if self
                        .queues
                        .describe(&queue_name(share, topic))
                        .await
                        .is_err()
                    {
                        return Err(Refusal::new(Reason::Rejected, error));
                    }
                }
                Err(error) => return Err(refusal(error.code(), error)),
            }
        }
        Ok(())
    }

    pub(crate) async fn clean_up_share(&self, share: Filter) {
        sleep(CLEAN_UP_DELAY).await;
        let Ok(Some(parts)) = Share::of(&share) else {
            return;
        };
        if !self.may_have_members(&share).await {
            let routes = self.routes();
            let claiming = routes
                .topics_of(&parts.filter)
                .filter(|it| **it != routes.default);
            for name in Vec::from_iter(
                claiming
                    .chain([&routes.default])
                    .map(|it| queue_name(&share, it)),
            ) {
                self.delete_queue(name).await;
            }
        }
    }

    async fn may_have_members(&self, share: &Filter) -> bool {
        let in_cluster = if SESSIONS.exists_in(&self.node.catalog()) {
            COORDINATORS
        } else {
            0
        };
        let local = self.coordinators.has_local_log().then_some(LOCAL_PARTITION);
        let indexes = (0..in_cluster).map(PartitionIndex).chain(local);
        let replies =
            join_all(indexes.map(|it| self.call_once(it, Request::HasShare(share.clone())))).await;
        replies
            .iter()
            .any(|it| !matches!(it, Ok(Reply::Verdict(false))))
    }

    async fn delete_queue(&self, group: String) {
        match self
            .groups
            .call_group(GroupRequest::Delete {
                group: group.clone(),
            })
            .await
        {
            Ok(_) | Err(GroupError::Unknown { .. }) => {}
            Err(error) => {
                tracing::debug!(queue = %group, %error, "could not delete the queue of a shared subscription");
            }
        }
    }
}
