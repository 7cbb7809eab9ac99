//! Memory budgets for batches in flight, for responses to other nodes, and for the state that clients leave behind.
//!
//! Local appends and forwarded appends have separate budgets. Otherwise two nodes whose memory is full of batches for
//! each other would deadlock. Each peer may use only part of a budget, so an unresponsive peer cannot starve the
//! others. Per peer, only one response for a reader waits for memory at a time, so replication never has to queue
//! behind all such responses.

use std::sync::Arc;

use broker_api::error::PublishError;
use memory::{FairPool, MemoryPlan};
use model::NodeId;
use model::limits::{PEER_ANSWER_BYTES_PER_NODE_MAX, PEER_APPEND_BYTES_PER_NODE_MAX};
use parking_lot::Mutex;
use sorted::SortedMap;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::lines::TenantQueues;
use super::tenants::current_tenant;

const DISK_READS_PER_BROWSE: usize = 8;
/// The maximum number of concurrent scans by readers. The allocator keeps several megabytes for each thread that decodes
/// records.
const SCANS_MAX: usize = 8;

#[derive(Debug)]
pub struct NodeBudget {
    local: Arc<Semaphore>,
    local_bytes: usize,
    remote: PeerBudget,
    answers: PeerBudget,
    /// One permit per peer. A response for one of that peer's readers holds the permit while it waits for memory from
    /// `answers`.
    reader_queues: PeerSemaphores,
    pub(super) disk_reads: Arc<Semaphore>,
    /// Limits the scans of readers, with no more permits than `disk_reads` has. Readers queue here first, so that other disk
    /// work waits only for a read that is already running.
    scans: Arc<Semaphore>,
    scan_lines: TenantQueues,
    /// Limits the browse pages that are being built, with one permit each. A page needs its own limit because it holds
    /// the batches of several reads at once.
    pub browses: Semaphore,
    lists: Arc<Semaphore>,
    list_bytes: usize,
    pub producers: Arc<FairPool>,
    pub transactions: Arc<FairPool>,
    pub duplicates: Arc<FairPool>,
    pub queues: Arc<FairPool>,
    pub groups: Arc<FairPool>,
    pub sessions: Arc<FairPool>,
    /// The memory for key indexes. They are a cache, so clients get no error when it is full.
    pub keys: Arc<FairPool>,
}

/// A byte budget shared by all peers, with a lower limit per peer.
#[derive(Debug)]
struct PeerBudget {
    all: Arc<Semaphore>,
    all_bytes: usize,
    per_node: PeerSemaphores,
}

/// A semaphore for each peer.
#[derive(Debug)]
struct PeerSemaphores {
    by_node: Mutex<SortedMap<NodeId, Arc<Semaphore>>>,
    permits: usize,
}

#[derive(Debug)]
pub struct PeerPermit {
    of_node: OwnedSemaphorePermit,
    of_all: OwnedSemaphorePermit,
}

/// The memory reserved for one response. The default value is for a local response, which needs no reservation.
#[derive(Debug, Default)]
pub struct ResponseMemory {
    to: Option<NodeId>,
    is_replication: bool,
    taken: Option<PeerPermit>,
}

impl NodeBudget {
    pub(crate) fn new(plan: &MemoryPlan) -> Self {
        Self {
            local: Arc::new(Semaphore::new(plan.appends)),
            local_bytes: plan.appends,
            disk_reads: Arc::new(Semaphore::new(plan.disk_reads)),
            scans: Arc::new(Semaphore::new(plan.disk_reads.min(SCANS_MAX))),
            scan_lines: TenantQueues::default(),
            browses: Semaphore::new(plan.disk_reads.div_ceil(DISK_READS_PER_BROWSE)),
            lists: Arc::new(Semaphore::new(plan.groups / 2)),
            list_bytes: plan.groups / 2,
            producers: FairPool::new(plan.producers),
            transactions: FairPool::new(plan.transactions),
            duplicates: FairPool::new(plan.duplicates),
            queues: FairPool::new(plan.queues),
            groups: FairPool::new(plan.groups),
            sessions: FairPool::new(plan.sessions),
            keys: FairPool::new(plan.keys),
            remote: PeerBudget::new(plan.peer_appends, PEER_APPEND_BYTES_PER_NODE_MAX),
            answers: PeerBudget::new(plan.peer_answers, PEER_ANSWER_BYTES_PER_NODE_MAX),
            reader_queues: PeerSemaphores::new(1),
        }
    }

    pub async fn reserve_local(&self, bytes: usize) -> Result<OwnedSemaphorePermit, PublishError> {
        let taken = take(&self.local, bytes, self.local_bytes).await;
        taken.ok_or_else(PublishError::stopping)
    }

    pub async fn reserve_remote(
        &self,
        to: NodeId,
        bytes: usize,
    ) -> Result<PeerPermit, PublishError> {
        let taken = self.remote.take(to, bytes).await;
        taken.ok_or_else(PublishError::stopping)
    }

    async fn reserve_for_reader(&self, to: NodeId, bytes: usize) -> Option<PeerPermit> {
        let _first_in_line = self.reader_queues.take(to, 1).await?;
        self.answers.take(to, bytes).await
    }

    /// Waits for a permit to scan the disk for a reader. Hold the permit until the read has ended.
    pub async fn begin_scan(&self) -> Option<OwnedSemaphorePermit> {
        let _first_of_tenant = self.scan_lines.enter(&current_tenant()).await;
        take(&self.scans, 1, 1).await
    }

    /// Reserves memory for building a list. A list that exceeds the budget takes all of it, and so is built alone.
    pub async fn reserve_list(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let permit = take(&self.lists, bytes, self.list_bytes).await;
        // Yield while holding the permit, so that further list requests queue for the permit. Otherwise they would all
        // be runnable at once, and would be scheduled ahead of other requests.
        tokio::task::yield_now().await;
        permit
    }

    /// Returns the memory pools for long-lived state, such as producer tables and groups, with their names in the
    /// metrics.
    pub fn state_pools(&self) -> [(&'static str, &FairPool); 7] {
        [
            ("producers", &self.producers),
            ("duplicates", &self.duplicates),
            ("queues", &self.queues),
            ("groups", &self.groups),
            ("transactions", &self.transactions),
            ("sessions", &self.sessions),
            ("keys", &self.keys),
        ]
    }

    /// Returns the bytes of accepted batches that have no outcome yet.
    pub(crate) fn in_flight(&self) -> usize {
        let local = self.local_bytes - self.local.available_permits();
        local + self.remote.taken()
    }
}

impl PeerBudget {
    fn new(all_bytes: usize, node_bytes: usize) -> Self {
        Self {
            all: Arc::new(Semaphore::new(all_bytes)),
            all_bytes,
            per_node: PeerSemaphores::new(node_bytes),
        }
    }

    async fn take(&self, node: NodeId, bytes: usize) -> Option<PeerPermit> {
        // Take the per-peer permit first, so that a task waiting for a slow peer holds none of the shared budget.
        let of_node = self.per_node.take(node, bytes).await?;
        let of_all = take(&self.all, of_node.num_permits(), self.all_bytes).await?;
        Some(PeerPermit { of_node, of_all })
    }

    fn taken(&self) -> usize {
        self.all_bytes - self.all.available_permits()
    }
}

impl PeerSemaphores {
    fn new(permits: usize) -> Self {
        Self {
            by_node: Mutex::default(),
            permits,
        }
    }

    async fn take(&self, node: NodeId, permits: usize) -> Option<OwnedSemaphorePermit> {
        let new = || Arc::new(Semaphore::new(self.permits));
        let of_node = Arc::clone(self.by_node.lock().entry(node).or_insert_with(new));
        take(&of_node, permits, self.permits).await
    }
}

impl PeerPermit {
    pub fn shrink_to(&mut self, bytes: usize) {
        for permit in [&mut self.of_node, &mut self.of_all] {
            let surplus = permit.num_permits().saturating_sub(bytes);
            drop(permit.split(surplus));
        }
    }
}

impl ResponseMemory {
    pub const fn to(node: NodeId) -> Self {
        Self {
            to: Some(node),
            is_replication: false,
            taken: None,
        }
    }

    /// Marks the response as replication traffic, which does not queue behind the readers that wait for memory.
    pub const fn mark_as_replication(&mut self) {
        self.is_replication = true;
    }

    /// Returns true if the response needs a reservation and has none yet.
    pub const fn is_missing(&self) -> bool {
        self.to.is_some() && self.taken.is_none()
    }

    /// Reserves `bytes`, unless the response is local or already has a reservation. Call this before reading the data,
    /// and while holding no other reservation. A task that holds a reservation then waits only for the peer, which
    /// rules out deadlock.
    pub async fn take(&mut self, of: &NodeBudget, bytes: usize) {
        if let Some(to) = self.to.filter(|_| self.taken.is_none()) {
            self.taken = if self.is_replication {
                of.answers.take(to, bytes).await
            } else {
                of.reserve_for_reader(to, bytes).await
            };
        }
    }

    pub fn shrink_to(&mut self, bytes: usize) {
        if let Some(memory) = &mut self.taken {
            memory.shrink_to(bytes);
        }
    }

    pub fn release(&mut self) {
        self.taken = None;
    }

    pub fn into_taken(self) -> Option<PeerPermit> {
        self.taken
    }
}

/// Acquires one permit per byte, but no more than `max`. Returns `None` only for a closed semaphore, which does not
/// occur.
async fn take(memory: &Arc<Semaphore>, bytes: usize, max: usize) -> Option<OwnedSemaphorePermit> {
    // Asking for more than the capacity would wait forever.
    let permits = u32::try_from(bytes.min(max)).unwrap_or(u32::MAX);
    Arc::clone(memory).acquire_many_owned(permits).await.ok()
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use quota::{Quotas, Tenant};

    use super::*;
    use crate::node::tenants::on_behalf_of;

    #[tokio::test(start_paused = true)]
    async fn one_peer_cannot_exhaust_the_budget() {
        let budget = NodeBudget::new(&MemoryPlan::default());
        let reserve = |node, bytes| budget.answers.take(NodeId(node), bytes);
        let first = reserve(1, usize::MAX).await.unwrap();
        let mut waiting = Box::pin(reserve(1, 1));
        assert!(waiting.as_mut().now_or_never().is_none());
        let all_nodes = MemoryPlan::default().peer_answers / PEER_ANSWER_BYTES_PER_NODE_MAX;
        let mut others = Vec::new();
        for node in 2..=u16::try_from(all_nodes).unwrap() {
            others.push(reserve(node, usize::MAX).await.unwrap());
        }
        assert!(reserve(99, 1).now_or_never().is_none());
        assert_eq!(
            budget.in_flight(),
            0,
            "responses do not count as batches in flight"
        );
        drop(first);
        assert!(waiting.now_or_never().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn replication_passes_the_readers_that_wait_for_memory() {
        let budget = NodeBudget::new(&MemoryPlan::default());
        let reserve = |bytes| Box::pin(budget.reserve_for_reader(NodeId(1), bytes));
        let sending = reserve(usize::MAX).await;
        let mut readers = Vec::from_iter((0..50).map(|_| reserve(1 << 20)));
        assert!(readers.iter_mut().all(|it| it.now_or_never().is_none()));

        let mut follower = ResponseMemory::to(NodeId(1));
        follower.mark_as_replication();
        let mut taken = Box::pin(follower.take(&budget, 4 << 20));
        assert!(taken.as_mut().now_or_never().is_none());
        drop(sending);
        assert!(taken.now_or_never().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn tenants_take_turns_at_the_disk() {
        let budget = NodeBudget::new(&MemoryPlan {
            disk_reads: 1,
            ..MemoryPlan::default()
        });
        let [greedy, modest] = ["greedy", "modest"]
            .map(|it| Tenant::new(it, &Quotas::default(), quota::TenantMemory::default()));
        let scan = |tenant: &Tenant| Box::pin(on_behalf_of(tenant.clone(), budget.begin_scan()));
        let running = scan(&greedy).await;
        let mut waiting = [&greedy, &greedy, &modest].map(scan);
        assert!(waiting.iter_mut().all(|it| it.now_or_never().is_none()));
        let [first, _second, other] = waiting;
        drop(running);
        drop(first.await);
        assert!(other.now_or_never().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn shrinking_a_reservation_releases_its_surplus() {
        let budget = NodeBudget::new(&MemoryPlan::default());
        let mut memory = budget.reserve_remote(NodeId(1), 1000).await.unwrap();
        memory.shrink_to(2000);
        assert_eq!(budget.in_flight(), 1000);
        memory.shrink_to(300);
        assert_eq!(budget.in_flight(), 300);
        drop(memory);
        assert_eq!(budget.in_flight(), 0);
    }
}
