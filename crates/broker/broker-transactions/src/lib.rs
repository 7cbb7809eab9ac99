//! Transactions: runs the transaction coordinators, and connects them to the participating logs and groups.
//!
//! ```text
//! first batch ─► admission at its leader ─► route ─► coordinator: enrolment on disk ─► the leader accepts batches
//! end ─────────────────────────────────────► route ─► coordinator: outcome on disk ──► markers to all participants
//! ```
//!
//! The coordinator of a transactional id is the leader of one partition of the internal topic `__transactions`, which
//! the first transactional producer creates. See `docs/decisions/2026-12-31-transactions.md`.
//!
//! Kafka's requests come from `broker/client/transactions.rs`, and `single.rs` runs a whole transaction for one
//! request. Markers also go to the commits and acks that `broker-groups/transaction.rs` has staged. Every replica
//! derives its open and aborted transactions from its own log (`broker-partitions/replica/transactions.rs`), and the
//! read loop filters by them.

mod admission;
mod coordinator;
mod markers;
mod orphans;
mod pause;
mod query;
mod route;
pub mod rpc;
mod single;

use std::sync::Arc;

use broker_coordinator::{
    CoordinatedService, CoordinatorHost, CoordinatorTask, LoadFuture, StateLog, StateTopic,
};
use broker_groups::Groups;
use broker_partitions::node::Node;
use broker_partitions::revision::RevisionWatcher;
use broker_publish::PublishService;
use broker_remote::RpcClient;
use broker_replication::Replication;
use broker_topics::Topics;
use broker_topics::internal::TRANSACTIONS_ID;

use self::coordinator::Coordinator;
use self::pause::CommitPauses;

pub use self::single::receipts::{decode_receipts, encode_receipts};

static TRANSACTIONS: StateTopic = StateTopic {
    id: TRANSACTIONS_ID,
    name: "__transactions",
    partitions: transactions::COORDINATORS,
    local_log: None,
};

#[derive(Debug)]
pub struct Transactions {
    node: Arc<Node>,
    remote: RpcClient,
    topics: Arc<Topics>,
    replication: Arc<Replication>,
    publish: Arc<PublishService>,
    groups: Arc<Groups>,
    coordinators: Arc<CoordinatorHost<Coordinator>>,
    pauses: CommitPauses,
}

impl Transactions {
    pub fn new(
        node: Arc<Node>,
        remote: RpcClient,
        topics: Arc<Topics>,
        replication: Arc<Replication>,
        publish: Arc<PublishService>,
        groups: Arc<Groups>,
    ) -> Arc<Self> {
        let coordinators = CoordinatorHost::new(
            &TRANSACTIONS,
            node.clone(),
            topics.clone(),
            replication.clone(),
        );
        Arc::new(Self {
            node,
            remote,
            topics,
            replication,
            publish,
            groups,
            coordinators,
            pauses: CommitPauses::default(),
        })
    }

    pub async fn run_coordinators(self: Arc<Self>, stopped: RevisionWatcher) {
        self.coordinators.run(self.clone(), stopped).await;
    }

    /// Aborts the transactions of deleted users that this node coordinates, and forgets their ids.
    pub fn release_users(&self, users: &sorted::SortedSet<String>) {
        for coordinator in self.coordinators.all() {
            coordinator.feed(transactions::Input::UsersDeleted(users.clone()));
        }
    }

    pub fn stop_coordinators(&self) {
        self.coordinators.stop();
    }
}

impl CoordinatedService<Coordinator> for Transactions {
    fn load(self: Arc<Self>, log: StateLog) -> LoadFuture<Coordinator> {
        Box::pin(async move {
            let index = log.index();
            let (coordinator, writes, decisions) =
                Coordinator::load(Arc::clone(&self.node), log).await?;
            self.coordinators.insert(index, &coordinator);
            let running = Arc::clone(&coordinator);
            let driver: CoordinatorTask = Box::pin(async move {
                tokio::select! {
                    biased;
                    () = running.until_stopped() => Ok(()),
                    failed = running.log.report_writes(writes, &*running) => Err(failed),
                    () = self.send_markers(&running, decisions) => Ok(()),
                    never = running.run_timers() => match never {},
                }
            });
            Ok((coordinator, driver))
        })
    }
}
