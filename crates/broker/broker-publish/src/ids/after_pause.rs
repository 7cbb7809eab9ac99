//! Looks up message ids on other nodes, for publishes that arrive just after this node has resumed from a pause of its
//! process.
//!
//! A request that sat in a socket buffer during the pause was probably retried on another node, and its publisher has
//! sent further messages since. Storing that request as well would create a second copy. That copy would get the
//! current time as its timestamp, and so replace the later values of its key.

use std::sync::Arc;
use std::time::Duration;

use broker_api::{Acks, Receipt};
use broker_partitions::replica::AppendOutcome;
use broker_partitions::replica::ids::marker::Fingerprint;
use broker_partitions::topic::{GossipTopic, Topic};
use broker_remote::version::VERSION_OF_ID_QUERIES;
use model::limits::BATCH_BYTES_MAX;
use model::{NodeId, Record};
use tasks::join_all;

use crate::PublishService;
use crate::batches::with_id;
use crate::rpc::{Request, Response};

/// The period after a pause during which a node looks up message ids on the other nodes. By the end of this period, the
/// node has read all buffered requests.
const QUERY_PERIOD: Duration = Duration::from_secs(2);
/// The timeout of a query. It includes the time to reconnect, which a node must do after a long pause.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

impl PublishService {
    /// If this node has just resumed from a pause, adds the receipts of the records that another replica of a gossip
    /// topic already has.
    pub(super) async fn find_ids_after_pause(
        &self,
        topic: &Arc<Topic>,
        records: &[Record],
        acks: Acks,
        found: &mut [Option<AppendOutcome>],
    ) {
        if let Some(topic) = topic.as_gossip()
            && let Some(resumed_at) = self.node.pauses.resumed_at()
            && resumed_at.elapsed() < QUERY_PERIOD
        {
            Box::pin(self.ask_replicas(&topic, records, acks, found)).await;
        }
    }

    async fn ask_replicas(
        &self,
        topic: &GossipTopic,
        records: &[Record],
        acks: Acks,
        found: &mut [Option<AppendOutcome>],
    ) {
        let mut messages = Vec::new();
        let mut asked = Vec::new();
        for (record, found) in records.iter().zip(found) {
            if let Some(message) = Fingerprint::of_record(record).filter(|_| found.is_none()) {
                messages.push(message.to_bytes());
                asked.push((record, found));
            }
        }

        let catalog = self.node.catalog();
        let mut replicas = Vec::from(self.gossip.others_nearest_first(topic));
        replicas.retain(|id| {
            let node = catalog.node(*id);
            node.is_some_and(|it| it.supports(VERSION_OF_ID_QUERIES))
        });
        let queries = replicas
            .iter()
            .map(|node| self.find_messages_on(*node, topic, messages.clone()));
        let answers = join_all(queries).await;

        let mut repeats = Vec::new();
        for (at, (record, found)) in asked.into_iter().enumerate() {
            let mut answers = replicas.iter().zip(&answers);
            if let Some((node, _)) = answers.find(|(_, has)| has.get(at) == Some(&true)) {
                let receipt = self.repeat_at(*node, topic, record, acks);
                repeats.push(async move { *found = receipt.await.map(Ok) });
            }
        }
        join_all(repeats).await;
    }

    /// Returns, for each message, whether `node` has it. Returns an empty list if the node does not respond.
    async fn find_messages_on(
        &self,
        node: NodeId,
        topic: &GossipTopic,
        messages: Vec<[u8; 16]>,
    ) -> Vec<bool> {
        let request = Request::FindInOriginLogs {
            topic: topic.id,
            messages,
        };
        let revision = topic.agreed().changed;
        let response = self
            .remote
            .request(node, revision, request, RESPONSE_TIMEOUT);
        match response.await {
            Ok(Response::FoundMessages(found)) => found,
            _ => Vec::new(),
        }
    }

    /// Resends a message to a node that already has it, to obtain the original receipt.
    async fn repeat_at(
        &self,
        node: NodeId,
        topic: &GossipTopic,
        record: &Record,
        acks: Acks,
    ) -> Option<Receipt> {
        let batch = with_id(record, self.node.time(), BATCH_BYTES_MAX).ok()?;
        let memory = self.node.budget.reserve_remote(node, batch.bytes().len());
        let _memory = memory.await.ok()?;

        let acks = match acks {
            Acks::None => Acks::Usual,
            acks => acks,
        };
        let revision = topic.agreed().changed;
        let repeated = self.append_at(node, revision, topic.id, batch, acks, RESPONSE_TIMEOUT);
        repeated.await.ok()
    }
}
