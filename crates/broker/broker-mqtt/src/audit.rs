//! Runs the audits of a feed. In a gossip topic, an audit ensures that the last message a subscriber receives for each
//! name is that name's retained value.

use std::task::Waker;

use mqtt::fanout::{AUDIT_INTERVAL, Conflict};
use mqtt::{Refusal, RetainedIndex};
use quota::Tenant;
use sorted::SortedMap;
use tokio::time::sleep;

use crate::Mqtt;
use crate::feed::Feed;

const LOOKUP_RECORDS: usize = 256;

impl Mqtt {
    pub(crate) async fn audit_regularly(&self, feed: &Feed) {
        while !self.node.is_closed() {
            sleep(AUDIT_INTERVAL).await;
            if feed.fanout.lock().needs_audit()
                && let Err(why) = Box::pin(self.audit(feed)).await
            {
                tracing::debug!(topic = %feed.source.0, %why, "could not compare deliveries with the retained messages; retrying");
            }
        }
    }

    async fn audit(&self, feed: &Feed) -> Result<(), Refusal> {
        let audit = |index: &RetainedIndex| feed.fanout.lock().audit(index, self.node.time());
        let conflicts = match self.companion(&feed.source.0) {
            Some(companion) => audit(&self.retained_index(&companion).await?.index),
            None => audit(&RetainedIndex::default()),
        };
        let mut waiting = SortedMap::<_, Vec<_>>::new();
        for Conflict { subscriber, winner } in conflicts {
            waiting.entry(winner).or_default().push(subscriber);
        }
        while !waiting.is_empty() {
            let positions = Vec::from_iter(waiting.keys().take(LOOKUP_RECORDS).copied());
            let found = self.read_at(&Tenant::default(), &positions, None).await?;
            let mut fanout = feed.fanout.lock();
            for (position, winner) in found {
                let subscribers = waiting.remove(&position).unwrap_or_default();
                let corrected = subscribers.into_iter();
                let wakers = corrected.filter_map(|it| fanout.correct(it, winner.as_ref()?));
                wakers.for_each(Waker::wake);
            }
        }
        Ok(())
    }
}
