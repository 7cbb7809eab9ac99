//! The server side of `hark backup` and `hark restore`. Those commands drive the process with a series of calls, and
//! keep all of its state.
//!
//! ```text
//! backup:  sessions, groups ─► delayed messages ─► ends of the logs ─► batches        read.rs
//! restore: hidden topics ─► batches ─► groups, sessions, delayed messages ─► reveal   restore.rs
//! ```
//!
//! A backup reads in the order shown above. This ensures that no saved commit lies beyond the saved records, and that
//! no delayed message is missed because it becomes due and moves into its topic during the backup. `cut.rs` keeps
//! transactions atomic. `copies.rs` handles the other kind of restore, from copied data directories.
//!
//! `broker-transactions/pause.rs` pauses commits until `cut.rs` has noted the open transactions. A restore creates
//! hidden topics in `broker-topics/restore.rs`, and fills them at the original offsets. An edge node that has outlived
//! its hubs sets its data aside (`node/former.rs`), and `broker/former.rs` uploads what the backup lacks. After a
//! rollback or a recovery the edge node keeps its data in place, and `broker/former/lost.rs` uploads what the hubs have
//! lost. See `docs/decisions/2026-12-30-backups.md`.

mod copies;
mod cut;
mod read;
mod restore;
pub mod rpc;
mod sessions;

use std::sync::Arc;

use archive::{ClusterSummary, Request, Response};
use broker_access::Permit;
use broker_api::Isolation;
use broker_api::error::{BackupError, FetchError, Outage, TopicError};
use broker_groups::Groups;
use broker_mqtt::Mqtt;
use broker_partitions::node::Node;
use broker_partitions::node::budget::ResponseMemory;
use broker_partitions::topic::Topic;
use broker_remote::RpcClient;
use broker_replication::Replication;
use broker_schedule::Scheduler;
use broker_topics::Topics;
use broker_transactions::Transactions;
use model::{NodeId, PartitionId, PartitionIndex, TopicId};

pub use self::copies::DataDirectory;

#[derive(Debug)]
pub struct Backups {
    pub node: Arc<Node>,
    pub remote: RpcClient,
    pub topics: Arc<Topics>,
    pub replication: Arc<Replication>,
    pub groups: Arc<Groups>,
    pub scheduler: Arc<Scheduler>,
    pub transactions: Arc<Transactions>,
    pub mqtt: Arc<Mqtt>,
    pub directory: DataDirectory,
}

impl Backups {
    /// Answers an administrator's call.
    pub async fn call(
        &self,
        request: Request,
        permit: Permit<'_>,
    ) -> Result<Response, BackupError> {
        match request {
            Request::DescribeCluster => {
                self.topics.refresh().await?;
                self.describe_cluster()
            }
            Request::DescribeLastKnown => self.describe_cluster(),
            Request::ReadAccess => self.read_access().await,
            Request::ReadGroups { partition, after } => {
                self.refresh().await?;
                if !Groups::state_topic().exists_in(&self.node.catalog()) {
                    return Ok(Response::Groups {
                        groups: Vec::new(),
                        has_more: false,
                    });
                }
                let request = Request::ReadGroups { partition, after };
                self.at_leader(groups_log(partition), request).await
            }
            Request::ReadSessions { partition, after } => {
                self.read_sessions(partition, after).await
            }
            Request::ReadDelayed { topic, after } => {
                self.read_delayed(&topic, after.as_deref()).await
            }
            Request::DescribeTopic(name) => self.describe_topic(&name, false).await,
            Request::DescribePastOpen(name) => self.describe_topic(&name, true).await,
            Request::DescribeState {
                topic,
                is_past_open,
                skips_unavailable,
            } => {
                let state = self
                    .topic_state(&topic, is_past_open, skips_unavailable)
                    .await?;
                Ok(Response::TopicState(Box::new(state)))
            }
            Request::PauseCommits => self.pause_commits().await,
            Request::Cut(pause) => self.cut(pause).await,
            Request::ReadPastOpen(read) => {
                self.at_leader(read.log, Request::ReadPastOpen(read)).await
            }
            Request::Read(read) if read.holders.is_empty() => {
                self.at_leader(read.log, Request::Read(read)).await
            }
            Request::Read(read) => self.read_from_holders(read).await,
            Request::BeginTopic { topic, backup } => {
                let (links, replication) =
                    self.topics.begin_restore(&topic, &backup, permit).await?;
                Ok(Response::Begun { links, replication })
            }
            Request::Append(append) => {
                self.topics.refresh_if_unknown(append.log.topic).await?;
                self.at_leader(append.log, Request::Append(append)).await
            }
            Request::PutGroup(group) => {
                self.groups.prepare_coordinators(&group.name).await?;
                let log = groups_log(self.coordinator_of(&group.name)?);
                self.at_leader(log, Request::PutGroup(group)).await
            }
            Request::PutSessions(sessions) => self.put_sessions(sessions).await,
            Request::PutDelayed { topic, messages } => self.put_delayed(topic, messages).await,
            Request::Finish { topics, access } => self.finish(topics, access).await,
        }
    }

    /// Handles a call that needs a replica or coordinator on this node.
    async fn serve(
        &self,
        request: Request,
        memory: &mut ResponseMemory,
    ) -> Result<Response, BackupError> {
        match request {
            Request::ReadGroups { partition, after } => {
                let (groups, has_more) = self.groups.save(partition, after.as_deref()).await?;
                Ok(Response::Groups { groups, has_more })
            }
            Request::Read(read) => Ok(Response::Batches(
                self.read(read, Isolation::Committed, memory).await?,
            )),
            Request::ReadPastOpen(read) => {
                let log = read.log;
                let page = self.read(read, Isolation::Uncommitted, memory).await?;
                let superseding_end = self.topics.replica(log).and_then(|it| it.superseding_end());
                Ok(Response::BatchesPastOpen {
                    page,
                    superseding_end,
                })
            }
            Request::Append(append) => Ok(Response::Appended(self.append(append).await?)),
            Request::PutGroup(group) => {
                self.groups
                    .restore(self.coordinator_of(&group.name)?, *group)
                    .await?;
                Ok(Response::Done)
            }
            _ => Err(BackupError::Invalid(
                "it is not forwarded between nodes".to_owned(),
            )),
        }
    }

    async fn at_leader(&self, log: PartitionId, request: Request) -> Result<Response, BackupError> {
        self.at_node(self.leader_of(log)?, request).await
    }

    fn leader_of(&self, log: PartitionId) -> Result<NodeId, BackupError> {
        let catalog = self.node.catalog();
        let state = catalog.partition(log).ok_or_else(|| unknown_topic(log))?;
        let leaderless = FetchError::LeaderUnavailable(Outage::NoLeader);
        Ok(state.leader.ok_or(leaderless)?)
    }

    /// Returns a topic that the catalog lists, and that this node should therefore have opened.
    fn open_topic(&self, id: TopicId) -> Result<Arc<Topic>, TopicError> {
        let topic = self.topics.by_id(id);
        topic.ok_or(TopicError::Unavailable(Outage::TopicNotOpen))
    }

    /// Refreshes the catalog if there is a majority. Otherwise does nothing, because `hark backup` itself reports that
    /// it has run without a majority.
    async fn refresh(&self) -> Result<(), TopicError> {
        if self.node.cluster.has_majority() {
            self.topics.refresh().await
        } else {
            Ok(())
        }
    }

    fn describe_cluster(&self) -> Result<Response, BackupError> {
        let catalog = self.node.catalog();
        let mut topics = Vec::new();
        let mut restoring = Vec::new();
        let mut restored = Vec::new();
        for topic in catalog.topics().filter(|it| !it.name.is_internal()) {
            match catalog.restoring(topic.id) {
                Some(backup) => restoring.push((topic.name.clone(), backup.to_owned())),
                None if self.topics.is_provisional(topic.id) => {}
                None => {
                    topics.push(topic.name.clone());
                    restored.extend(catalog.restored_at(topic.id).map(|_| topic.name.clone()));
                }
            }
        }
        Ok(Response::Cluster(ClusterSummary {
            id: catalog
                .cluster()
                .ok_or(TopicError::Unavailable(Outage::NoMajority))?,
            time: self.node.time(),
            encrypts: catalog.encrypts(),
            topics,
            restoring,
            restored,
        }))
    }

    fn coordinator_of(&self, group: &str) -> Result<PartitionIndex, BackupError> {
        let index = Groups::state_topic().partition_of(&self.node.catalog(), group.as_bytes());
        Ok(index.ok_or(TopicError::Unavailable(Outage::CoordinatorUnknown))?)
    }
}

fn groups_log(index: PartitionIndex) -> PartitionId {
    PartitionId {
        topic: Groups::state_topic().id,
        index,
    }
}

const fn unknown_topic(log: PartitionId) -> TopicError {
    TopicError::Unknown(broker_api::error::TopicRef::Id(log.topic))
}
