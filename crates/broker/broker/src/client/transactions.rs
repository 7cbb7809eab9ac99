//! Operations of transactional producers, and of the tools that administer their transactions.

use std::time::Duration;

use broker_api::error::{FetchError, Outage, PublishError, TransactionError};
use broker_api::{
    ActiveProducer, ClassicGroupError, CommittedOffset, DiagnosticFinding, GroupCommit,
    GroupReport, OffsetError, PartitionMap, PartitionSet, TransactionContext,
    TransactionDescription, TransactionList,
};
use broker_publish::chain::participant;
use broker_topics::lookup::TopicLookup;
use futures_util::future::BoxFuture;
use groups::{GroupName, MemberFence};
use model::{NodeId, PartitionIndex, TopicName};
use sorted::SortedMap;
use transactions::{
    EndRequest, EnrolMode, EnrolRequest, Error, Participant, ParticipantTarget, Phase, Producer,
    Reply, Request, TransactionalId, TransactionalIdState,
};
use wire::transaction::Serial;

use super::Operation::{Describe, Read, Write};
use super::Resource::{self, Group, Topic};
use super::{Call, Client, call};

/// The minimum age at which a transaction is reported as blocking a reader. Younger transactions are not reported,
/// because readers of a busy topic nearly always wait for one.
const REPORTED_AGE_MIN: Duration = Duration::from_secs(2);

type TransactionCall<'a, T> = Call<'a, T, TransactionError>;

/// The result of adding partitions to a transaction. Either all partitions are added, or none.
#[derive(Debug)]
pub enum AddedPartitions {
    All(Serial),
    /// The partitions that cannot be added.
    Refused(PartitionMap<PublishError>),
}

impl Client {
    pub fn transaction_coordinator(
        &self,
        id: &TransactionalId,
    ) -> Result<NodeId, TransactionError> {
        self.authorize(Describe, resource(id))?
            .transactions
            .coordinator_node(id)
    }

    /// Creates the topic `__transactions` unless it exists. Returns true if it was missing, in which case no
    /// transactional id had a coordinator.
    pub fn prepare_transactions<'a>(&'a self, id: &TransactionalId) -> TransactionCall<'a, bool> {
        call(self.authorize(Write, resource(id)), |services| {
            services.transactions.prepare()
        })
    }

    /// Starts a new producer for a transactional id. This fences the id's earlier producers, and aborts their open
    /// transaction.
    pub fn init_transactions(
        &self,
        id: TransactionalId,
        timeout: Duration,
        current: Option<Producer>,
    ) -> TransactionCall<'_, Producer> {
        self.call_for_producer(Request::Init {
            id,
            timeout,
            current,
        })
    }

    /// Commits or aborts a transaction. Returns the producer for the next transaction as soon as the outcome is on
    /// disk.
    pub fn end_transaction(&self, end: EndRequest) -> TransactionCall<'_, Producer> {
        self.call_for_producer(Request::End(end))
    }

    /// Aborts an id's open transaction, as its timeout would.
    #[inline]
    pub fn abort_transaction(&self, id: TransactionalId) -> TransactionCall<'_, ()> {
        let entry = self.audit("aborted a transaction", &id);
        entry.around(Box::pin(async {
            match self.call_for_producer(Request::Abort(id)).await {
                Err(TransactionError::Refused(Error::UnknownProducer)) => {
                    Err(Error::NotOpen.into())
                }
                aborted => aborted.map(drop),
            }
        }))
    }

    /// Adds partitions to a producer's transaction, and begins one if none is open.
    pub fn enrol_partitions(
        &self,
        id: TransactionalId,
        producer: Producer,
        partitions: PartitionSet,
    ) -> TransactionCall<'_, AddedPartitions> {
        let granted = self.authorize(Write, resource(&id));
        call(granted, |services| async move {
            let mut participants = Vec::new();
            let mut refused = PartitionMap::default();
            let mut lookup = TopicLookup::default();
            for (name, indexes) in &partitions.0 {
                let writer = self.writer(name, &mut lookup).await;
                for index in indexes.keys().copied() {
                    let writer = writer.as_ref().map_err(|it| it.clone().into());
                    match writer.and_then(|it| it.check(index, 0).map(|()| it.current())) {
                        Ok(topic) => {
                            participants.extend(participant(topic, index, producer.id));
                        }
                        Err(error) => refused.insert(name, index, error),
                    }
                }
            }

            if !refused.0.is_empty() {
                return Ok(AddedPartitions::Refused(refused));
            }

            let enrol = EnrolRequest {
                id,
                producer,
                participants,
                enrolment: EnrolMode::Add,
            };
            let serial = services.transactions.enrol_all(enrol).await?;
            Ok(AddedPartitions::All(serial))
        })
    }

    /// Adds a group to a transaction, or checks that the transaction already has it. This needs rights on both the
    /// group and the transactional id. A caller that must distinguish the two denials checks the right to read the
    /// group first.
    pub fn enrol_group<'a>(
        &'a self,
        transaction: &'a TransactionContext,
        group: &'a GroupName,
    ) -> TransactionCall<'a, Serial> {
        let granted = self
            .authorize(Read, Group(group.as_str()))
            .and_then(|_| self.authorize(Write, resource(&transaction.id)));
        let target = ParticipantTarget::Group(group.as_str().into());
        let producer = transaction.producer.id;
        call(granted, |services| {
            services
                .transactions
                .enrol(transaction, Participant { target, producer }, Vec::new())
        })
    }

    /// Stages offsets, which are committed if the transaction commits. Returns the partitions that failed.
    pub fn stage_offsets<'a>(
        &'a self,
        transaction: &'a TransactionContext,
        group: GroupName,
        fence: Option<MemberFence>,
        offsets: PartitionMap<Option<CommittedOffset>>,
    ) -> TransactionCall<'a, Result<PartitionMap<OffsetError>, ClassicGroupError>> {
        Box::pin(async move {
            let serial = self.enrol_group(transaction, &group).await?;
            let producer = transaction.producer.id;
            let transaction = Some(groups::Transaction { producer, serial });
            Ok(self.store_offsets(group, fence, transaction, offsets).await)
        })
    }

    /// Describes the latest transaction of a transactional id. Returns `None` for an unknown id.
    #[inline]
    pub fn transaction<'a>(
        &'a self,
        id: &'a TransactionalId,
    ) -> TransactionCall<'a, Option<TransactionDescription>> {
        let granted = self.authorize(Describe, resource(id));
        call(granted, |services| async move {
            let found = services.transactions.describe(id).await?;
            Ok(found.map(|it| self.visible_transaction(it)))
        })
    }

    /// Returns the recent producers of each partition of a topic.
    #[inline]
    pub fn active_producers<'a>(
        &'a self,
        name: &'a TopicName,
        partitions: Vec<PartitionIndex>,
    ) -> Call<'a, SortedMap<PartitionIndex, Result<Vec<ActiveProducer>, FetchError>>, FetchError>
    {
        call(self.authorize(Read, Topic(name)), |services| async move {
            let topic = services.topics.find_topic(name).await?;
            let count = services.topics.chain(&topic).partitions();
            let known = partitions.into_iter().filter(|it| it.0 < count);
            // A partition that exists only in a predecessor accepts no more batches.
            let (current, earlier): (Vec<_>, Vec<_>) =
                known.partition(|it| it.0 < topic.partition_count());
            let mut all = services.transactions.producers(&topic, current).await;
            all.extend(earlier.into_iter().map(|index| (index, Ok(Vec::new()))));
            Ok(all)
        })
    }

    /// Returns the unfinished transactions that the caller may describe.
    pub fn transactions(&self) -> TransactionCall<'_, TransactionList> {
        call(self.authorize_login(), |services| async move {
            let mut list = services.transactions.unfinished().await;
            let all = list.transactions.into_iter();
            let visible = all.filter(|it| self.may(Describe, resource(&it.id)));
            list.transactions = visible.map(|it| self.visible_transaction(it)).collect();
            Ok(list)
        })
    }

    /// Returns the transactional ids that this node coordinates, limited to those that the caller may describe and that
    /// `is_wanted` selects.
    #[inline]
    pub fn local_transactional_ids<'a>(
        &'a self,
        is_wanted: impl Fn(&TransactionalId, &TransactionalIdState) -> bool + Send + Sync + 'a,
    ) -> TransactionCall<'a, Vec<(TransactionalId, TransactionalIdState)>> {
        call(self.authorize_login(), |services| async move {
            let mut all = Vec::new();
            services
                .transactions
                .visit_local_ids(|id, state| all.push((id.clone(), *state)))
                .await?;
            all.retain(|(id, state)| {
                !id.is_of_request() && is_wanted(id, state) && self.may(Describe, resource(id))
            });
            Ok(all)
        })
    }

    /// Adds a finding to the report of each group whose next record is blocked by an open transaction.
    pub(in crate::client) async fn diagnose_transactions(&self, reports: &mut [GroupReport]) {
        let is_held = |report: &GroupReport| report.group.lagging().any(|it| it.is_held);
        let is_any_held = reports.iter().any(is_held);
        let Some(services) = self.authorize_login().ok().filter(|_| is_any_held) else {
            return;
        };
        let list = services.transactions.unfinished().await;
        let now = self.now();
        let mut holders = SortedMap::new();
        let newest_first = list.transactions.iter().rev();
        for transaction in newest_first.filter(|it| it.age(now) >= REPORTED_AGE_MIN) {
            for (topic, index) in &transaction.partitions {
                holders.insert((topic, *index), transaction);
            }
        }
        for report in reports {
            let holder = |it: &GroupCommit| {
                let transaction = *holders.get(&(&it.topic, it.partition))?;
                Some((it.topic.clone(), it.partition, transaction))
            };
            let found = report
                .group
                .lagging()
                .filter(|it| it.is_held)
                .find_map(holder);
            let Some((topic, index, transaction)) = found else {
                continue;
            };
            let name = if self.may(Describe, resource(&transaction.id)) {
                format!("The transaction '{}'", transaction.id)
            } else {
                "A transaction".to_owned()
            };
            let seconds = transaction.age(now).as_secs();
            let advice = match transaction.phase {
                Phase::Open => format!("Wait for its producer or its timeout of {} s, or end it with `hark transaction abort`.", transaction.timeout.as_secs()),
                _ => "Its outcome is decided; start or reconnect the nodes with the replicas of its partitions.".to_owned(),
            };
            let finding = DiagnosticFinding {
                reason: "open_transaction",
                message: format!(
                    "{name} began {seconds} s ago, and holds back the later messages in partition {index} of topic '{topic}'."
                ),
                advice,
            };
            report.diagnosis.push(finding);
        }
    }

    fn call_for_producer(
        &self,
        request: Request,
    ) -> BoxFuture<'_, Result<Producer, TransactionError>> {
        let id = request.id().map_or("", TransactionalId::as_str);
        let granted = self.authorize(Write, Resource::TransactionalId(id));
        call(granted, |services| async move {
            match self.as_tenant(services.transactions.call(request)).await? {
                Reply::Producer(producer) => Ok(producer),
                _ => Err(TransactionError::CoordinatorUnavailable(
                    Outage::UnexpectedOutcome,
                )),
            }
        })
    }

    fn visible_transaction(
        &self,
        mut transaction: TransactionDescription,
    ) -> TransactionDescription {
        transaction
            .partitions
            .retain(|(topic, _)| self.may_describe(topic));
        transaction
            .groups
            .retain(|group| self.may(Describe, Group(group)));
        transaction
    }
}

pub(super) fn resource(id: &TransactionalId) -> Resource<'_> {
    Resource::TransactionalId(id.as_str())
}
