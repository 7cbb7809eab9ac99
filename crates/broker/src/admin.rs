//! Makes, changes and deletes topics: asks the cluster to agree, and waits until this node has followed.

use std::sync::Arc;
use std::time::Duration;

use catalog::{Command, CopyChanges, Outcome, Refusal};
use model::{Mode, Offset, PartitionId, PartitionIndex, TopicId, TopicName};
use seglog::{Store, StoreError};
use tokio::time::{Instant, sleep, timeout_at};

use crate::api::{Extent, NewTopic, PartitionDescription, TopicChanges, TopicDescription};
use crate::blocking::unblock;
use crate::error::{FetchError, TopicError};
use crate::inner::Inner;
use crate::metadata::MetadataError;
use crate::partition::Partition;
use crate::placing::{VERSION_OF_COPY_SETTINGS, VERSION_OF_GOSSIP};
use crate::seams::{ClusterError, ProposeError};
use crate::seat::{Seat, extent};
use crate::settings;
use crate::topic::Topic;

/// Why what needs a fresh catalog cannot be said or done.
pub(crate) const NO_MAJORITY: &str = "no majority of the cluster answers this node now";
/// How long the cluster is asked for a topic that this node does not know.
const LOOK_AGAIN_PATIENCE: Duration = Duration::from_secs(1);
/// How long this node may take to make what was agreed on: a topic of very many partitions on a slow disk.
const FOLLOW_PATIENCE: Duration = Duration::from_secs(30);

/// How long the copies of a partition have to delete what the leader has deleted. One that takes longer is
/// not in sync any more by then.
const DELETE_PATIENCE: Duration = Duration::from_secs(5);
/// How often it is looked whether they have.
const DELETE_INTERVAL: Duration = Duration::from_millis(2);

impl Inner {
    /// A topic of users, as far as this node knows.
    pub(crate) fn topic(&self, name: &TopicName) -> Result<Arc<Topic>, TopicError> {
        let found = self.topics.by_name(name);
        found.ok_or_else(|| TopicError::Unknown(name.to_string()))
    }

    /// A topic of users. One that this node does not know may have been made through another node a
    /// moment ago: the cluster is asked once before it is said not to exist.
    pub(crate) async fn find_topic(&self, name: &TopicName) -> Result<Arc<Topic>, TopicError> {
        match self.topics.by_name(name) {
            Some(topic) => Ok(topic),
            None if name.is_internal() => Err(TopicError::Unknown(name.to_string())),
            None => {
                Box::pin(self.look_again()).await?;
                self.topic(name)
            }
        }
    }

    /// Waits until this node knows every topic that was acknowledged before.
    pub(crate) async fn look_again(&self) -> Result<(), TopicError> {
        let until = Instant::now() + LOOK_AGAIN_PATIENCE;
        let unavailable = |why: String| Err(TopicError::Unavailable(why));
        let catalog = match timeout_at(until, self.cluster.fresh()).await {
            Ok(Ok(catalog)) => catalog,
            Ok(Err(ClusterError::Unavailable(why))) => return unavailable(why),
            Err(_) => return unavailable(NO_MAJORITY.to_owned()),
        };
        match timeout_at(until, self.reconciled(catalog.revision())).await {
            Ok(()) => Ok(()),
            Err(_) => unavailable("this node has not applied the change yet".to_owned()),
        }
    }

    /// Asks the cluster once for the topic of this identity, if nobody here has ever heard of it.
    pub(crate) async fn look_for(&self, id: TopicId) -> Result<(), TopicError> {
        if self.topics.by_id(id).is_none() && !self.cluster.catalog().is_deleted(id) {
            Box::pin(self.look_again()).await?;
        }
        Ok(())
    }

    /// A topic to publish to, made now if the node makes topics by itself.
    pub(crate) async fn topic_to_publish(
        &self,
        name: &TopicName,
    ) -> Result<Arc<Topic>, TopicError> {
        Ok(self.topic_found_or_made(name).await?.0)
    }

    /// The same, and whether this call has made it.
    pub(crate) async fn topic_found_or_made(
        &self,
        name: &TopicName,
    ) -> Result<(Arc<Topic>, bool), TopicError> {
        match self.topics.by_name(name) {
            Some(topic) => Ok((topic, false)),
            None if name.is_internal() => Err(TopicError::Reserved),
            None => Box::pin(self.find_or_create(name)).await,
        }
    }

    /// Of several publishers that meet here, on whatever nodes, one makes the topic and all use it.
    async fn find_or_create(&self, name: &TopicName) -> Result<(Arc<Topic>, bool), TopicError> {
        self.standing.check()?;
        match self.find_topic(name).await {
            Err(TopicError::Unknown(_)) if self.options.auto_create_topics => {}
            found => return Ok((found?, false)),
        }
        let topic = NewTopic {
            mode: self.options.default_mode,
            ..NewTopic::named(name.clone())
        };
        match self.create_topic(topic).await {
            Ok(_) => Ok((self.find_topic(name).await?, true)),
            Err(TopicError::Exists(_)) => Ok((self.find_topic(name).await?, false)),
            Err(error) => Err(error),
        }
    }

    pub(crate) async fn create_topic(&self, new: NewTopic) -> Result<TopicDescription, TopicError> {
        self.create_topic_as(self.new_topic_id(), new).await
    }

    /// The same with an identity that was given to no topic yet.
    pub(crate) async fn create_topic_as(
        &self,
        id: TopicId,
        new: NewTopic,
    ) -> Result<TopicDescription, TopicError> {
        let partitions = settings::check_new(&new, self.options.default_partitions)?;
        let name = new.name.clone();
        let copies = new.replication_factor;
        let in_sync_min = new.in_sync_min;
        if let Some(min) = in_sync_min {
            self.check_in_sync_min(min, copies)?;
            self.know_version(VERSION_OF_COPY_SETTINGS).await?;
        }
        let created = self.time();
        let places = match new.mode {
            Mode::Gossip => {
                self.know_version(VERSION_OF_GOSSIP).await?;
                copies.map_or(Ok(()), |copies| self.check_copies(copies))?;
                self.make_subscriptions_topic().await?;
                Some(Vec::new())
            }
            Mode::Leader => self.places(id, partitions, copies).await?,
        };
        let command = match places {
            Some(places) => Command::PlaceTopic {
                id,
                name: new.name,
                places,
                copies,
                mode: new.mode,
                settings: new.settings,
                created,
            },
            None => Command::CreateTopic {
                id,
                name: new.name,
                partitions,
                replication_factor: 1,
                mode: new.mode,
                settings: new.settings,
                created,
                home: None,
            },
        };
        self.agree(&name, command).await?;
        let mut failure = None;
        if in_sync_min.is_some() {
            let changes = CopyChanges {
                copies: None,
                in_sync_min: Some(in_sync_min),
            };
            let command = Command::ConfigureCopies { id, changes };
            failure = self.agree(&name, command).await.err();
        }
        if let Some(error) = failure.or_else(|| self.reconciler.failure(id)) {
            // Who asked is told that there is no topic, so there should be none.
            let taken_back = self.agree(&name, Command::DeleteTopic { id }).await;
            tracing::warn!(topic = %name, %error, ?taken_back, "topic not made");
            return Err(error);
        }
        let topic = self.topics.by_id(id);
        // Deleted again already, by somebody who saw it.
        let topic = topic.ok_or_else(|| TopicError::Unknown(name.to_string()))?;
        tracing::info!(topic = %name, %id, partitions, "topic made");
        Ok(self.described(&topic))
    }

    pub(crate) async fn delete_topic(&self, name: &TopicName) -> Result<(), TopicError> {
        let id = self.find_topic(name).await?.id;
        self.agree(name, Command::DeleteTopic { id }).await?;
        tracing::info!(topic = %name, %id, "topic deleted");
        Ok(())
    }

    pub(crate) async fn configure_topic(
        &self,
        name: &TopicName,
        changes: TopicChanges,
    ) -> Result<TopicDescription, TopicError> {
        let topic = self.find_topic(name).await?;
        settings::changed(topic.agreed().settings.clone(), &changes)?;
        let id = topic.id;
        self.agree(name, Command::ConfigureTopic { id, changes })
            .await?;
        let failure = self.reconciler.failure(id);
        failure.map_or_else(|| Ok(self.described(&topic)), Err)
    }

    pub(crate) async fn configure_copies(
        &self,
        name: &TopicName,
        changes: CopyChanges,
    ) -> Result<TopicDescription, TopicError> {
        let topic = self.find_topic(name).await?;
        if topic.is_gossiped && changes.in_sync_min.is_some() {
            return Err(settings::without_sync());
        }
        if let Some(Some(copies)) = changes.copies {
            self.check_copies(copies)?;
        }
        if let Some(Some(min)) = changes.in_sync_min {
            let copies = changes.copies.unwrap_or_else(|| topic.copies().copies);
            self.check_in_sync_min(min, copies)?;
        }
        self.know_version(VERSION_OF_COPY_SETTINGS).await?;
        let id = topic.id;
        self.agree(name, Command::ConfigureCopies { id, changes })
            .await?;
        Ok(self.described(&topic))
    }

    /// Lets the cluster agree on a change of this topic, and waits until this node has followed.
    pub(crate) async fn agree(
        &self,
        name: &TopicName,
        command: Command,
    ) -> Result<Outcome, TopicError> {
        self.standing.check()?;
        let outcome = self.cluster.propose(command).await;
        let outcome = outcome.map_err(|error| refused(error, name))?;
        let until = Instant::now() + FOLLOW_PATIENCE;
        let followed = self.reconciled(self.cluster.catalog().revision());
        if timeout_at(until, followed).await.is_err() {
            let why = "the cluster has made the change, but this node has not applied it yet";
            return Err(TopicError::Unavailable(why.to_owned()));
        }
        if self.is_closed() {
            return Err(TopicError::Stopped("the node is stopping".to_owned()));
        }
        Ok(outcome)
    }

    pub(crate) async fn delete_records(
        &self,
        name: &TopicName,
        index: PartitionIndex,
        before: Offset,
    ) -> Result<PartitionDescription, FetchError> {
        let topic = self.topic_to_read(name).await?;
        for former in self.topics_before(&topic).into_iter().rev() {
            let end = self
                .succession(&former)
                .and_then(|after| after.end_of(index));
            let Some(end) = end.filter(|end| *end > Offset::ZERO) else {
                continue;
            };
            let deleted = self.delete_records_of(&former, index, before.min(end));
            let left = Box::pin(deleted).await?;
            if before <= end {
                return Ok(left);
            }
        }
        self.delete_records_of(&topic, index, before).await
    }

    async fn delete_records_of(
        &self,
        topic: &Topic,
        index: PartitionIndex,
        before: Offset,
    ) -> Result<PartitionDescription, FetchError> {
        let seat = seat_of(topic, index)?;
        let left = match seat.led() {
            Some(partition) => self.delete_records_here(topic, partition, before).await,
            None => {
                let topic = topic.id;
                let partition = PartitionId { topic, index };
                self.remote.delete_records(partition, before).await
            }
        };
        Ok(PartitionDescription {
            held: Some(left?),
            ..seat.describe()
        })
    }

    /// The same in a partition that this node leads.
    pub(crate) async fn delete_records_here(
        &self,
        topic: &Topic,
        partition: Arc<Partition>,
        before: Offset,
    ) -> Result<Extent, FetchError> {
        self.standing.check()?;
        let (start, end) = (partition.start(), partition.end());
        if before > end {
            return Err(FetchError::OutOfRange {
                partition: partition.id.index,
                wanted: before,
                start,
                end,
            });
        }
        // A start cannot read in the log what producers wrote there. A full disk may not take it, and needs the space.
        self.save_producers().await;
        let unknown = topic.name.to_string();
        let deleted = Arc::clone(&partition);
        let left = self.on_disk(move |store| {
            let bounds = store.delete_before(partition.id, before);
            let bounds = bounds.map_err(|error| match error {
                StoreError::Invalid(_) => FetchError::UnknownTopic(unknown),
                other => FetchError::Io(other.to_string()),
            })?;
            partition.shrunk(store, bounds.start);
            Ok::<_, FetchError>(extent(&partition))
        });
        let left = left.await??;
        self.until_deleted(&deleted, before).await?;
        Ok(left)
    }

    /// Waits until the copies in sync have deleted the same, so that it cannot come back with another leader.
    async fn until_deleted(&self, partition: &Partition, before: Offset) -> Result<(), FetchError> {
        let until = Instant::now() + DELETE_PATIENCE;
        self.makers.copying.notify_waiters();
        while !partition.is_deleted_before(before) {
            if Instant::now() >= until || self.is_closed() {
                let why = "the records are deleted on this node, but not yet on every in-sync copy";
                return Err(FetchError::Unavailable(why.to_owned()));
            }
            sleep(DELETE_INTERVAL).await;
        }
        Ok(())
    }

    pub(crate) async fn change_store(
        &self,
        change: impl FnOnce(&dyn Store) -> Result<(), StoreError> + Send + 'static,
    ) -> Result<(), TopicError> {
        let store = Arc::clone(&self.store);
        match unblock(move || change(&*store)).await {
            Ok(result) => result.map_err(TopicError::from),
            Err(_) => Err(TopicError::Stopped("the node is stopping".to_owned())),
        }
    }
}

/// The partition of this number, or an error that names both.
pub(crate) fn seat_of(topic: &Topic, index: PartitionIndex) -> Result<&Seat, FetchError> {
    topic.seat(index).ok_or_else(|| FetchError::Partition {
        topic: topic.name.to_string(),
        partition: index,
    })
}

/// The same, if this node leads it.
pub(crate) fn led_here(topic: &Topic, index: PartitionIndex) -> Result<Arc<Partition>, FetchError> {
    let seat = seat_of(topic, index)?;
    seat.led().ok_or_else(|| led_elsewhere(topic, index))
}

/// Why this node has nothing to tell of a partition.
pub(crate) fn led_elsewhere(topic: &Topic, index: PartitionIndex) -> FetchError {
    let leader = topic.seat(index).and_then(|seat| seat.agreed().leader);
    let leader = leader.map_or_else(|| "nobody".to_owned(), |node| format!("node {node}"));
    let name = &topic.name;
    FetchError::LeaderUnavailable(format!("partition {index} of '{name}' is led by {leader}"))
}

/// A refusal of a change of this topic.
fn refused(error: ProposeError, name: &TopicName) -> TopicError {
    let refusal = match error {
        ProposeError::Refused(refusal) if refusal.is_of_too_many_topics() => {
            return TopicError::TooManyTopics(refusal.to_string());
        }
        ProposeError::Refused(refusal) => refusal,
        ProposeError::Unavailable(_) => return TopicError::Unavailable(error.to_string()),
    };
    match refusal {
        Refusal::TopicExists(name) => TopicError::Exists(name),
        Refusal::UnknownTopic => TopicError::Unknown(name.to_string()),
        Refusal::Partitions(count) => TopicError::Partitions(count),
        Refusal::Replication(factor) => TopicError::Replication(factor),
        Refusal::Mode => TopicError::Mode,
        Refusal::NoPlace => TopicError::NoPlace,
        Refusal::Limit(why) => TopicError::TooMany(why),
        Refusal::Invalid(why) => TopicError::Setting(why),
        other => TopicError::Unavailable(other.to_string()),
    }
}

impl From<StoreError> for TopicError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Full => Self::Full,
            StoreError::Stopped(why) => Self::Stopped(why),
            StoreError::TooMany(why) => Self::TooMany(why),
            other => Self::Stopped(other.to_string()),
        }
    }
}

impl From<MetadataError> for TopicError {
    fn from(error: MetadataError) -> Self {
        match error {
            MetadataError::Full => Self::Full,
            MetadataError::Failed(why) => Self::Stopped(why),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_limit_has_its_own_code() {
        let refused_with = |why: &str| {
            let name = "t".parse::<TopicName>().unwrap();
            let refusal = Refusal::Limit(why.to_owned());
            refused(ProposeError::Refused(refusal), &name).code()
        };
        let topics = "a cluster has at most 100000 topics; delete some that are no longer needed";
        assert_eq!(refused_with(topics), "too_many_topics");
        let partitions = "each holds at most 200000; add a node, or delete topics";
        assert_eq!(refused_with(partitions), "too_many_partitions");
        let store = StoreError::TooMany("a node stores at most 9 partitions".to_owned());
        assert_eq!(TopicError::from(store).code(), "too_many_partitions");
    }
}
