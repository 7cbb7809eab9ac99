//! Fetches each other hub's *verdict*, the list of topics in which it is not in sync. Every hub thereby knows the
//! health of every gossip topic.

use std::sync::Arc;
use std::time::Duration;

use broker_remote::Rejection;
use broker_topics::internal::SUBSCRIPTIONS_ID;
use model::NodeId;
use tasks::join_all;
use tokio::time::{sleep, timeout};

use super::SyncVerdict;
use crate::Gossip;
use crate::rpc::{RESPONSE_TIMEOUT, Request, Response};

const REFRESH_INTERVAL: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The time that is added to the retry interval for each topic that a hub lists as behind. It keeps long lists from
/// congesting the link over which that hub is catching up.
const INTERVAL_PER_TOPIC: Duration = Duration::from_millis(1);
/// The time for which a request waits for a running check. It is below the caller's timeout.
const CHECK_WAIT: Duration = Duration::from_secs(2);

impl Gossip {
    pub async fn fetch_verdicts(self: Arc<Self>) {
        if self.is_edge {
            return;
        }
        let mut changes = self.members_changed.watcher();
        loop {
            if !self.topics.gossip_topics().is_empty() {
                let mut hubs = self.node.live_hubs();
                hubs.retain(|hub| self.gives_verdicts(*hub) && self.is_verdict_due(*hub));
                join_all(hubs.into_iter().map(|hub| self.fetch_verdict(hub))).await;
            }
            changes.unless_changed(sleep(RETRY_INTERVAL)).await;
        }
    }

    fn is_verdict_due(&self, hub: NodeId) -> bool {
        let joined = self.sync.generations.lock().of_hub.get(&hub).copied();
        let verdicts = self.sync.verdicts.lock();
        let Some(verdict) = verdicts.get(&hub) else {
            return true;
        };
        let interval = match u32::try_from(verdict.behind.len()).unwrap_or(u32::MAX) {
            0 => REFRESH_INTERVAL,
            count => REFRESH_INTERVAL.min(RETRY_INTERVAL + INTERVAL_PER_TOPIC * count),
        };
        joined > Some(verdict.generation) || self.node.now().since(verdict.at) >= interval
    }

    async fn fetch_verdict(&self, hub: NodeId) {
        // Read the generation before the catalog revision. The hub applies that revision before it answers, so its
        // verdict covers every catalog change that has started a generation up to this one.
        let generation = self.sync.newest_generation();
        let revision = self.node.cluster.catalog().revision();
        let request = Request::TopicsBehind {
            has_returned: self.has_returned(hub),
        };
        let asked = self
            .remote
            .request(hub, revision, request, RESPONSE_TIMEOUT);
        if let Ok(Response::TopicsBehind(topics)) = asked.await {
            let verdict = SyncVerdict {
                generation,
                at: self.node.now(),
                behind: topics.into_iter().collect(),
            };
            self.sync.verdicts.lock().insert(hub, verdict);
        }
    }

    /// Returns true if a hub has been down since its last verdict. A hub that was only paused may not know that it was
    /// considered down.
    fn has_returned(&self, hub: NodeId) -> bool {
        // Use `__subscriptions`, because every hub stores that topic while it is up.
        let topic = self.topics.gossip_by_id(SUBSCRIPTIONS_ID);
        let joined = topic.and_then(|it| self.generation_in(&it, hub));
        let verdicts = self.sync.verdicts.lock();
        verdicts
            .get(&hub)
            .is_some_and(|it| joined > Some(it.generation))
    }

    /// Returns this hub's verdict. First waits until the verdict covers every membership change that this hub or the
    /// caller knows of.
    pub(crate) async fn handle_topics_behind(
        &self,
        caller: NodeId,
        has_returned: bool,
    ) -> Result<Response, Rejection> {
        self.check_counts_as_up(caller)?;
        self.update_members();
        let generation = self.sync.newest_generation();
        let current = || {
            let verdict = self.sync.verdict_of(self.node.id());
            verdict.filter(|it| it.generation >= generation)
        };

        let checked = async {
            if has_returned {
                // Ignore the result. The check also stores a new verdict, which is returned below.
                let _ = self.check_in_sync().await;
            }
            self.sync.checked.until(|| current().is_some()).await;
            current()
        };
        let verdict = timeout(CHECK_WAIT, checked).await.ok().flatten();
        let verdict = verdict.ok_or_else(|| Rejection::refused("its check is still running"))?;
        Ok(Response::TopicsBehind(verdict.behind.into_iter().collect()))
    }
}
