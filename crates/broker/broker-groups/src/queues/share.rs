//! Share groups (KIP-932), which have one queue for each topic.
//!
//! The group's *main* queue has the group's name, holds its members and settings, and reads its first topic. Each
//! further topic gets a queue named `GROUP.TOPIC.N`, where `N` is the lowest number for which that name hashes to the
//! same coordinator. All of these are ordinary queues, which any worker or operator can use by name.

mod fetch;
mod members;
mod offsets;
mod sessions;

use std::sync::Arc;

use broker_api::error::{GroupError, QueueError};
use broker_api::{ReadStart, ShareGroupConfigChange, ShareSettings, ShareStart};
use broker_remote::version::VERSION_OF_SHARE_GROUPS;
use groups::GroupName;
use model::TopicName;
use model::limits::GROUP_NAME_BYTES_MAX;
use queue::{Request, Settings, SettingsChange};
use sorted::SortedMap;
use wire::Cursor;

pub(super) use self::sessions::HolderDeadlines;
use super::{QueueHost, QueueService, QueueTable};
use crate::GROUPS;
use crate::coordinator::Coordinator;
use crate::member::{name, new_name};

/// The highest `N` to try in a queue's name. One number in 32 hashes to the right coordinator, so this suffices for all
/// the queues that a node may have.
const NAME_NUMBERS_MAX: u32 = 99_999;
/// The part of `GROUP.TOPIC` that fits before `.N`.
const NAME_STEM_BYTES_MAX: usize = GROUP_NAME_BYTES_MAX - ".99999".len();

impl QueueTable {
    /// Returns the queues of a share group, the main one first.
    pub(crate) fn of_group(&self, main: &Arc<QueueHost>) -> Vec<Arc<QueueHost>> {
        let prefix = format!("{}.", main.name);
        let named = self.starting_with(stem(&prefix)).into_iter();
        let further = named.filter(|it| it.owner().as_deref() == Some(main.name.as_str()));
        [Arc::clone(main)].into_iter().chain(further).collect()
    }

    /// Returns a share group's queue for each of these topics, if it has one.
    fn of_topics<'a>(
        &self,
        main: &Arc<QueueHost>,
        topics: impl Iterator<Item = &'a TopicName>,
    ) -> Vec<Option<Arc<QueueHost>>> {
        let own = main.topic();
        let mut all = None;
        let by_topic = || {
            let hosts = self.of_group(main).into_iter();
            SortedMap::from_iter(hosts.filter_map(|it| Some((it.topic()?, it))))
        };
        let find = |topic: &TopicName| {
            if own.as_ref() == Some(topic) {
                Some(Arc::clone(main))
            } else {
                all.get_or_insert_with(by_topic).get(topic).cloned()
            }
        };
        topics.map(find).collect()
    }

    fn of_topic(&self, main: &Arc<QueueHost>, topic: &TopicName) -> Option<Arc<QueueHost>> {
        self.of_topics(main, [topic].into_iter()).pop().flatten()
    }
}

impl QueueService {
    /// Changes the settings of a share group and of all its queues. If the group does not exist and any setting is
    /// given a value, creates the group.
    pub(crate) async fn configure_group(
        &self,
        coordinator: &Coordinator,
        group: &str,
        change: ShareGroupConfigChange,
    ) -> Result<(), GroupError> {
        let sets_nothing = change.texts.iter().all(|(_, text)| text.is_none());
        if sets_nothing && coordinator.queues.get(&name(group)?).is_none() {
            return Ok(());
        }

        // Validate before `main_queue` creates the group, so that a refused change leaves no group behind.
        self.check_failed_topic(change.queues.failed_topic.clone().flatten().as_ref())?;
        self.require_version(VERSION_OF_SHARE_GROUPS).await?;

        let main = self.main_queue(coordinator, group).await?;
        let _lock = main.group_lock.lock().await;
        let hosts = coordinator.queues.of_group(&main);

        // Validate the change for every queue before applying it to any.
        for host in &hosts {
            let topic = host.topic();
            host.share_settings()
                .queue
                .changed(&change.queues, topic.as_ref())?;
        }

        for host in &hosts {
            host.configure(change.queues.clone()).await?;
        }

        let sharing = main.share_settings().sharing.changed(&change);
        for host in hosts.iter().skip(1) {
            let owned = sharing.for_further_queue(main.name.as_str());
            host.call(Request::Share(owned)).await?;
        }
        main.call(Request::Share(sharing)).await.map(drop)
    }

    /// Turns a queue that plain workers have created into the main queue of a share group. From then on, the queue
    /// stores with each member's leases the node that the member is connected to.
    async fn adopt(&self, main: &QueueHost) -> Result<(), GroupError> {
        if main.state.lock().queue.sharing().is_some() {
            return Ok(());
        }
        self.require_version(VERSION_OF_SHARE_GROUPS).await?;
        let _lock = main.group_lock.lock().await;
        let sharing = main.share_settings().sharing;
        main.call(Request::Share(sharing)).await.map(drop)
    }

    /// Deletes a queue. If it is the main queue of a share group, also deletes the queues of the group's other topics.
    pub(crate) async fn delete_group(
        &self,
        coordinator: &Coordinator,
        main: &Arc<QueueHost>,
    ) -> Result<(), GroupError> {
        let _lock = main.group_lock.lock().await;
        main.check_no_members()?;
        let hosts = coordinator.queues.of_group(main);
        let is_in_use = |it: &Arc<QueueHost>| it.state.lock().queue.is_in_use();
        if hosts.iter().any(is_in_use) {
            return Err(QueueError::InUse.into());
        }
        // Delete the main queue last, so that a failure cannot leave a queue without its group.
        for host in hosts.iter().rev() {
            self.delete(host).await?;
        }
        Ok(())
    }

    /// Returns the queue that has a share group's name, and creates it if necessary.
    async fn main_queue(
        &self,
        coordinator: &Coordinator,
        group: &str,
    ) -> Result<Arc<QueueHost>, GroupError> {
        if let Some(host) = coordinator.queues.get(&name(group)?) {
            return Ok(host);
        }
        let group = new_name(group)?;
        if let Some(host) = self.adopt_from_fallback(coordinator, &group).await? {
            return Ok(host);
        }

        self.require_version(VERSION_OF_SHARE_GROUPS).await?;
        let ShareSettings { queue, sharing } = ShareSettings::default();
        self.add_queue(coordinator, group, queue, Some(sharing))
            .await
    }

    /// Returns a share group's queue for a topic. A new queue begins at `start` if that is given, and otherwise at the
    /// position in the group's settings.
    async fn queue_of_topic(
        &self,
        coordinator: &Coordinator,
        main: &Arc<QueueHost>,
        topic: &TopicName,
        start: Option<ReadStart>,
    ) -> Result<Arc<QueueHost>, GroupError> {
        let _lock = main.group_lock.lock().await;
        if let Some(host) = coordinator.queues.of_topic(main, topic) {
            return Ok(host);
        }
        let start = start.unwrap_or_else(|| match main.share_settings().sharing.start {
            ShareStart::Earliest => ReadStart::Earliest,
            ShareStart::Latest => ReadStart::Latest,
            ShareStart::Ago(age) => ReadStart::Time(self.node.clock.wall().before(age)),
        });
        let start = self.resolve(topic, start).await?;
        let host = match main.topic() {
            None => Arc::clone(main),
            Some(_) => self.further_queue(coordinator, main, topic).await?,
        };
        host.bind(topic.clone(), start).await.map(|()| host)
    }

    /// Creates the queue for an additional topic of a share group, with the settings of the group's main queue.
    async fn further_queue(
        &self,
        coordinator: &Coordinator,
        main: &QueueHost,
        topic: &TopicName,
    ) -> Result<Arc<QueueHost>, GroupError> {
        self.require_version(VERSION_OF_SHARE_GROUPS).await?;
        let ShareSettings { queue, sharing } = main.share_settings();
        // Do not inherit the failed topic of the main queue: the user who chose it may lack the right to read this
        // queue's topic.
        let settings = Settings {
            failed_topic: None,
            paused: false,
            ..queue
        };
        let owned = sharing.for_further_queue(main.name.as_str());
        let name = self.free_name(coordinator, &main.name, topic)?;
        let host = self
            .add_queue(coordinator, name, settings, Some(owned))
            .await?;
        // A client may have taken the name concurrently.
        if host.owner().as_deref() != Some(main.name.as_str()) {
            return Err(QueueError::NotStored.into());
        }
        let change = SettingsChange {
            failed_topic: Some(sharing.failed_topic),
            ..SettingsChange::default()
        };
        host.configure(change).await.map(|()| host)
    }

    /// Returns the name for the queue of a further topic. The name is unused, or belongs to a queue that an earlier
    /// attempt created but did not bind to its topic.
    fn free_name(
        &self,
        coordinator: &Coordinator,
        group: &GroupName,
        topic: &TopicName,
    ) -> Result<GroupName, GroupError> {
        let catalog = self.node.catalog();
        let whole = format!("{group}.{topic}");
        let partition = |name: &str| GROUPS.partition_of(&catalog, name.as_bytes());
        let is_free = |name: &GroupName| match coordinator.queues.get(name) {
            Some(it) => it.topic().is_none() && it.owner().as_deref() == Some(group.as_str()),
            None => {
                !coordinator.machine.lock().coordinator.has_group(name)
                    && self.progress.queue(name).is_none()
            }
        };
        (1..=NAME_NUMBERS_MAX)
            .map(|number| format!("{}.{number}", stem(&whole)))
            .filter(|name| partition(name) == partition(group.as_str()))
            .filter_map(|name| name.parse().ok())
            .find(is_free)
            .ok_or_else(|| QueueError::TooManyQueues.into())
    }
}

impl QueueHost {
    pub(crate) fn share_settings(&self) -> ShareSettings {
        let queue = &self.state.lock().queue;
        ShareSettings {
            queue: queue.settings().clone(),
            sharing: queue.sharing().cloned().unwrap_or_default(),
        }
    }

    pub(super) fn topic(&self) -> Option<TopicName> {
        self.state.lock().queue.topic().cloned()
    }

    fn owner(&self) -> Option<Arc<str>> {
        self.state.lock().queue.sharing()?.owner.clone()
    }

    pub(super) async fn bind(&self, topic: TopicName, start: Cursor) -> Result<(), GroupError> {
        self.call(Request::Bind { topic, start }).await?;
        self.update(|state| self.exchange_marks(state));
        Ok(())
    }
}

fn stem(name: &str) -> &str {
    name.split_at(name.floor_char_boundary(NAME_STEM_BYTES_MAX))
        .0
}
