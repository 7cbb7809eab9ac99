//! Creates and deletes the queues of shared subscriptions. A queue exists while a session, connected or not, is a
//! member.
//!
//! To find out whether a queue has members, this module asks all coordinators, each of which knows the members among
//! its own sessions. If a failed clean-up has left a queue behind, the first new member deletes it and creates it
//! again.

use std::time::Duration;

use broker_api::error::{GroupError, QueueError};
use broker_api::{NewQueue, ReadStart};
use broker_groups::message::GroupRequest;
use broker_groups::message::queues::QueueRequest;
use broker_groups::shared_queue_name;
use model::TopicName;
use mqtt::coordinator::{Reply, Request};
use mqtt::{DEFAULT_TOPIC, Filter, Refusal, RefusalReason, SharedSubscription, StartCursors};
use tasks::Backoff;
use tasks::join_all;
use tokio::time::sleep;
use wire::Cursor;

use crate::route::all_logs;
use crate::{Mqtt, refusal};

/// The delay before a clean-up. It gives a joining member time to store its subscription, so that the queue is not
/// deleted while the member joins.
const CLEAN_UP_DELAY: Duration = Duration::from_secs(5);
/// The number of attempts to delete a queue. The delay doubles after each failure, so they span more than an hour.
const CLEAN_UP_ATTEMPTS: u32 = 10;

pub(crate) fn queue_name(share: &Filter, topic: &TopicName) -> String {
    shared_queue_name(share, Some(topic).filter(|it| it.as_str() != DEFAULT_TOPIC))
}

impl Mqtt {
    /// Creates the queues of a shared subscription, one for each topic in `starts`. If the subscription has no members
    /// yet, existing queues are reset to `starts`.
    ///
    /// The caller must read `starts` before this call. Then, if two members both count as the first, neither reset
    /// skips a message that was published after the other member's SUBACK.
    pub(crate) async fn open_share(
        &self,
        share: &Filter,
        starts: &StartCursors,
    ) -> Result<(), Refusal> {
        let is_first = self.has_members(share).await == Some(false);
        for (topic, start) in starts {
            let name = queue_name(share, topic);
            if is_first {
                self.delete_queue(name.clone()).await;
            }

            let new = NewQueue {
                name,
                topic: Some((topic.clone(), ReadStart::Cursor(Cursor::clone(start)))),
                settings: Default::default(),
            };
            let request = GroupRequest::Queue(Box::new(QueueRequest::Create(new)));

            match self.groups.call_group(request).await {
                // Creating an identical queue succeeds. `Exists` means that an operator has changed the queue's
                // settings, which is fine too.
                Ok(_) | Err(GroupError::Queue(QueueError::Exists)) => {}
                Err(GroupError::Quota(why)) => return Err(Refusal::new(RefusalReason::Quota, why)),
                Err(error) if error.code().is_transient() => {
                    // A node that is cut off from the cluster can serve only a queue that it already knows.
                    let name = queue_name(share, topic);
                    if self.queues.describe(&name).await.is_err() {
                        return Err(Refusal::new(RefusalReason::Rejected, error));
                    }
                }
                Err(error) => return Err(refusal(error.code(), error)),
            }
        }
        Ok(())
    }

    pub(crate) async fn clean_up_share(&self, share: Filter) {
        let mut backoff = Backoff::new(CLEAN_UP_DELAY, Duration::MAX);
        for _ in 0..CLEAN_UP_ATTEMPTS {
            sleep(backoff.next_delay()).await;
            match self.has_members(&share).await {
                Some(true) => return,
                Some(false) if self.delete_queues(&share).await => return,
                _ => {}
            }
        }
    }

    /// Returns false after a failure.
    async fn delete_queues(&self, share: &Filter) -> bool {
        let Ok(Some(parts)) = SharedSubscription::of(share) else {
            return true;
        };
        let routes = self.routes();
        let topics = routes.topics_of(&parts.filter);
        let topics = topics
            .filter(|it| **it != routes.default)
            .chain([&routes.default]);
        let mut are_deleted = true;
        for name in Vec::from_iter(topics.map(|it| queue_name(share, it))) {
            are_deleted &= self.delete_queue(name).await;
        }
        are_deleted
    }

    /// Returns whether any session is a member of a shared subscription. Returns `None` if no member was found but some
    /// coordinator has not replied.
    async fn has_members(&self, share: &Filter) -> Option<bool> {
        let indexes = all_logs().filter(|it| self.has_log(*it));
        let replies =
            join_all(indexes.map(|it| self.call_once(it, Request::HasShare(share.clone())))).await;
        let has_members = replies.contains(&Ok(Reply::Verdict(true)));
        (has_members || replies.iter().all(Result::is_ok)).then_some(has_members)
    }

    /// Returns false after a failure.
    async fn delete_queue(&self, group: String) -> bool {
        let request = GroupRequest::Delete {
            group: group.clone(),
        };
        match self.groups.call_group(request).await {
            Ok(_) | Err(GroupError::Unknown { .. }) => true,
            Err(error) => {
                tracing::debug!(queue = %group, %error, "could not delete the queue of a shared subscription");
                false
            }
        }
    }
}
