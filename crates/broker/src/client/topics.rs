//! Creating, describing, changing and deleting topics.

use model::{Mode, NodeId, Offset, PartitionIndex, TopicName};

use super::Operation::{Alter, AlterConfigs, Create, Delete, Describe};
use super::Resource::Topic;
use super::{Call, Client, call};
use crate::access::Right;
use crate::api::{
    CopyChanges, LoginMode, NewTopic, PartitionDescription, Reconfiguration, TopicChanges,
    TopicDescription, TopicKind, TopicSettings, check_settings,
};
use crate::error::{FetchError, TopicError};

/// A call that answers with the topic as it is afterwards.
type Described<'a> = Call<'a, TopicDescription, TopicError>;

impl<'a> Client {
    /// Creates a topic.
    pub fn create_topic(&'a self, topic: NewTopic) -> Described<'a> {
        Box::pin(async move {
            let name = topic.name.clone();
            let (services, permit) = self.authorize_change(Right::To(Create, Topic(&name)))?;
            match topic.kind {
                TopicKind::Plain => services.topics.create_topic(topic, permit).await,
                TopicKind::Compacted => services.topics.create_compacted(topic, permit).await,
                TopicKind::Signed => services.topics.create_signed(topic, permit).await,
            }
        })
    }

    /// One topic, as far as this node knows it.
    pub fn topic(&self, name: &TopicName) -> Result<TopicDescription, TopicError> {
        let services = self.authorize(Describe, Topic(name))?;
        Ok(services.topics.described(&*services.topics.topic(name)?))
    }

    /// One topic as the cluster knows it, with what the leaders of its partitions hold.
    pub fn topic_detailed(&'a self, name: &'a TopicName) -> Described<'a> {
        let granted = self.authorize(Describe, Topic(name));
        call(granted, |services| services.admin.topic_detailed(name))
    }

    /// Makes several changes, one after the other.
    pub fn reconfigure(&'a self, name: &'a TopicName, changes: Reconfiguration) -> Described<'a> {
        let alters = changes.partitions.is_some() || changes.copies != CopyChanges::default();
        let configures = !alters
            || changes.is_compacted.is_some()
            || changes.settings != TopicChanges::default();
        // Rights and values are checked first, so that a refusal changes nothing.
        let needed = [(alters, Alter), (configures, AlterConfigs)].into_iter();
        let granted = needed
            .filter(|(is_needed, _)| *is_needed)
            .try_for_each(|(_, operation)| self.check(operation, Topic(name)));
        call(granted, |()| async move {
            check_settings(&TopicSettings::default().with(&changes.settings))?;
            let mut topic = None;
            if let Some(partitions) = changes.partitions {
                topic = Some(self.repartition(name, partitions).await?);
            }
            if changes.copies != CopyChanges::default() {
                topic = Some(self.configure_copies(name, changes.copies).await?);
            }
            if let Some(is_on) = changes.is_compacted {
                self.set_compaction(name, is_on).await?;
            }
            match topic.filter(|_| !configures) {
                Some(topic) => Ok(topic),
                None => self.configure_topic(name, changes.settings).await,
            }
        })
    }

    /// Changes settings.
    pub fn configure_topic(&'a self, name: &'a TopicName, changes: TopicChanges) -> Described<'a> {
        let granted = self.authorize_change(Right::To(AlterConfigs, Topic(name)));
        call(granted, |(services, permit)| {
            services.topics.configure_topic(name, changes, permit)
        })
    }

    /// Changes how many copies a topic has, and how many of them must be in sync before a record is acknowledged.
    pub fn configure_copies(&'a self, name: &'a TopicName, changes: CopyChanges) -> Described<'a> {
        let granted = self.authorize_change(Right::To(Alter, Topic(name)));
        call(granted, |(services, permit)| {
            services.topics.configure_copies(name, changes, permit)
        })
    }

    /// Lets a topic keep only the newest record of each key, or all from now on.
    pub fn set_compaction(&'a self, name: &'a TopicName, is_on: bool) -> Described<'a> {
        let granted = self.authorize_change(Right::To(AlterConfigs, Topic(name)));
        call(granted, |(services, permit)| {
            services.topics.set_compaction(name, is_on, permit)
        })
    }

    /// Changes the mode of a topic that is in use. Without a number of partitions it gets as many as it had when it was
    /// last led, or the node's default.
    pub fn switch_mode(
        &'a self,
        name: &'a TopicName,
        mode: Mode,
        partitions: Option<u32>,
    ) -> Described<'a> {
        let granted = self.authorize_change(Right::To(Alter, Topic(name)));
        call(granted, |(services, permit)| {
            services.topics.switch_mode(name, mode, partitions, permit)
        })
    }

    /// Changes the number of partitions of a topic that is in use.
    pub fn repartition(&'a self, name: &'a TopicName, partitions: u32) -> Described<'a> {
        let granted = self.authorize_change(Right::To(Alter, Topic(name)));
        call(granted, |(services, permit)| {
            services.topics.repartition(name, partitions, permit)
        })
    }

    /// Subscribes a node to topics of either mode, which need not exist yet, or unsubscribes it. The default is this node.
    pub fn subscribe_node(
        &'a self,
        topics: &'a [TopicName],
        node: Option<NodeId>,
        is_on: bool,
    ) -> Call<'a, NodeId, TopicError> {
        let node = node.unwrap_or_else(|| self.node());
        let authorize = || {
            let mut all = topics.iter();
            all.try_fold(None, |_, name| self.authorize(Alter, Topic(name)).map(Some))
        };
        Box::pin(async move {
            let Some(services) = authorize()? else {
                return Ok(node);
            };
            // Subscriptions must work without a majority, so they settle for a stale catalog then.
            if self.login_mode() != LoginMode::Off && services.node.can_propose() {
                let _ = services.topics.refresh().await;
                authorize()?;
            }
            services.gossip.subscribe_node(topics, node, is_on).await?;
            Ok(node)
        })
    }

    /// Deletes a partition's records before an offset. Gives the partition as it is afterwards.
    pub fn delete_records(
        &'a self,
        name: &'a TopicName,
        index: PartitionIndex,
        before: Offset,
    ) -> Call<'a, PartitionDescription, FetchError> {
        Box::pin(async move {
            let services = self.authorize_confirmed(Delete, Topic(name)).await?;
            services.admin.delete_records(name, index, before).await
        })
    }

    /// Deletes a topic and its records permanently.
    pub fn delete_topic(&'a self, name: &'a TopicName) -> Call<'a, (), TopicError> {
        let granted = self.authorize_change(Right::To(Delete, Topic(name)));
        call(granted, |(services, permit)| {
            services.topics.delete_topic(name, permit)
        })
    }
}
