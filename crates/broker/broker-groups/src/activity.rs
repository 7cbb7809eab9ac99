//! Tracks the address and the last poll and commit of this node's consumers, to help operators find a stuck consumer.
//! Kept in memory only.

use std::collections::{HashMap, HashSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use broker_api::error::GroupError;
use broker_api::{
    CursorCommit, GroupDescription, GroupPollRequest, GroupPollResponse, MemberOptions,
    MultiGroupPollRequest, ReadStart,
};
use model::limits::{GROUP_TOPICS_PER_MEMBER_MAX, SESSION_TIMEOUT_MAX};
use model::{Timestamp, TopicName};
use parking_lot::Mutex;
use sorted::{Order as _, SortedMap};
use tasks::join_all;

use super::{Groups, RequestOrder};
use crate::message::{ActivityReport, GroupRequest};
use crate::rpc;

/// The worst-case memory of one consumer, which assumes the longest names and a group with no other consumer.
const CONSUMER_BYTES_MAX: usize = 1536;
const CLIENT_ID_BYTES_MAX: usize = 128;

#[derive(Debug, Default)]
struct ConsumerState {
    visit: ActivityReport,
    /// True if the last response contained records, which the next poll commits.
    has_records: bool,
    /// True if the consumer has asked to leave since its last poll began.
    is_leaving: bool,
    /// The topics that did not exist at the consumer's first poll. The consumer reads them from their first record,
    /// even if the coordinator learns of the topic before it learns of the consumer.
    subscribed_early: SortedMap<TopicName, Arc<()>>,
}

/// The recent activity of consumers. When the table is full, it evicts the least recently active half.
#[derive(Debug)]
pub struct ConsumerActivity {
    groups: Mutex<SortedMap<String, SortedMap<String, Box<ConsumerState>>>>,
    /// The number of consumers in `groups`. Changed only while `groups` is locked.
    count: AtomicUsize,
    count_max: usize,
    /// Counts the entries in the `subscribed_early` maps of all consumers: each entry holds a clone of this `Arc`. That
    /// total is also limited to `count_max`.
    early_topics: Arc<()>,
}

impl ConsumerActivity {
    /// Creates a table that uses at most a quarter of `group_bytes`, the node's memory budget for groups.
    pub(crate) fn new(group_bytes: usize) -> Self {
        Self {
            groups: Mutex::default(),
            count: AtomicUsize::new(0),
            count_max: group_bytes / 4 / CONSUMER_BYTES_MAX,
            early_topics: Arc::default(),
        }
    }

    fn update(
        &self,
        group: &str,
        consumer: &str,
        may_create: bool,
        change: impl FnOnce(&mut ConsumerState),
    ) {
        let mut groups = self.groups.lock();
        if let Some(known) = groups.get_mut(group).and_then(|it| it.get_mut(consumer)) {
            return change(known);
        }
        if may_create {
            let mut known = ConsumerState::default();
            consumer.clone_into(&mut known.visit.consumer);
            change(&mut known);
            let consumers = groups.entry(group.to_owned()).or_default();
            consumers.insert(consumer.to_owned(), Box::new(known));
            if self.count.fetch_add(1, Relaxed) >= self.count_max {
                let all = groups.values().flat_map(SortedMap::values);
                let mut times = Vec::from_iter(all.map(|it| it.visit.heard.as_millis()));
                times.order();
                drop(groups);
                self.forget_before(times.get(times.len() / 2).map_or(i64::MAX, |it| it + 1));
            }
        }
    }

    pub(crate) fn of(&self, group: &str) -> Vec<ActivityReport> {
        let groups = self.groups.lock();
        let consumers = groups.get(group).into_iter().flatten();
        consumers.map(|(_, known)| known.visit.clone()).collect()
    }

    pub fn forget_silent(&self, now: Timestamp) {
        let session = i64::try_from(SESSION_TIMEOUT_MAX.as_millis()).unwrap_or(i64::MAX);
        self.forget_before(now.as_millis().saturating_sub(session));
    }

    fn forget_before(&self, oldest: i64) {
        let mut groups = self.groups.lock();
        groups.retain(|_, consumers| {
            consumers.retain(|_, known| known.visit.heard.as_millis() >= oldest);
            !consumers.is_empty()
        });
        self.count
            .store(groups.values().map(SortedMap::len).sum(), Relaxed);
    }
}

impl Groups {
    /// Polls as a member of a group for a client of this node, and records the activity.
    pub async fn poll_for_client(
        &self,
        client: Option<SocketAddr>,
        mut poll: GroupPollRequest,
        mut options: MemberOptions,
        order: RequestOrder,
    ) -> Result<GroupPollResponse, GroupError> {
        // A cursor has nothing to commit if its topic did not exist yet, or has been deleted.
        if let Some(done) = &poll.done
            && (done.awaits_topic()
                || self.topics.would_create(&poll.topic) && self.topics.has_no_topic(done))
        {
            poll.done = None;
            poll.start = ReadStart::Earliest;
        }
        options.after.take_if(|after| after.awaits_topic());
        if let Some(after) = options.after.as_ref().filter(|_| options.never_commits)
            && self.topics.has_no_topic(after)
        {
            poll.start = ReadStart::Earliest;
        }

        // A consumer that subscribes before the topic exists must get every record of the topic.
        let topic = poll.topic.clone();
        let is_early = self.topics.by_name(&topic).is_none()
            && matches!(Box::pin(self.topics.find_expected(&topic)).await, Ok(None));
        if is_early {
            poll.start = ReadStart::Earliest;
        }

        let group = poll.group.clone();
        let consumer = poll.consumer.clone();
        let is_done = (poll.done.as_ref()).is_some_and(|done| !done.positions().is_empty());
        let auto_commit = poll.auto_commit;
        let begun = self.node.time();

        // Record the commit of the `done` cursor now, because the coordinator commits it before a possibly long wait.
        // Do not create an entry for the consumer yet, because the group or consumer name may be invalid.
        let mut before = None;
        self.visits.update(&group, &consumer, false, |activity| {
            if activity.subscribed_early.contains_key(&topic) {
                poll.start = ReadStart::Earliest;
            }
            activity.visit.heard = begun;
            activity.is_leaving = false;
            if is_done && std::mem::take(&mut activity.has_records) {
                before = Some(activity.visit.committed.replace(begun));
            }
        });

        let request = GroupRequest::PollWith(poll, options);
        let polled = self
            .call_in_order(request, order)
            .await
            .and_then(|it| it.polled());
        let polled = polled.inspect_err(|_| {
            self.visits.update(&group, &consumer, false, |activity| {
                // Undo the recorded commit, with two exceptions. Keep it if the consumer is leaving, because its
                // waiting poll then failed only after the commit. Also keep a later commit that has been recorded
                // since.
                let may_have_failed =
                    !activity.is_leaving && activity.visit.committed == Some(begun);
                if let Some(before) = before.filter(|_| may_have_failed) {
                    activity.visit.committed = before;
                    activity.has_records = true;
                }
            });
        })?;

        let now = self.node.time();
        let has_records = !polled.polled.records.is_empty();
        self.visits.update(&group, &consumer, true, |activity| {
            let visit = &mut activity.visit;
            visit.heard = now;
            visit.client = client.map(broker_partitions::address::describe);
            if auto_commit && has_records {
                visit.committed = Some(now);
            }
            activity.has_records = has_records;

            let early_topics = &self.visits.early_topics;
            let remembers_topic = is_early
                && activity.subscribed_early.len() < GROUP_TOPICS_PER_MEMBER_MAX
                && Arc::strong_count(early_topics) <= self.visits.count_max;
            if remembers_topic {
                activity
                    .subscribed_early
                    .insert(topic, Arc::clone(early_topics));
            }
        });

        Ok(self.read.with_unavailable(polled))
    }

    pub async fn commit_for_client(&self, commit: CursorCommit) -> Result<(), GroupError> {
        if commit.cursor.awaits_topic() {
            return Ok(());
        }
        let group = commit.group.clone();
        let consumer = commit.consumer.clone();
        let request = GroupRequest::Commit(commit);
        self.call_group(request).await?.done()?;
        self.note_commit(&group, consumer.as_deref());
        Ok(())
    }

    pub(crate) fn note_commit(&self, group: &str, consumer: Option<&str>) {
        let now = self.node.time();
        self.visits
            .update(group, consumer.unwrap_or_default(), true, |known| {
                known.visit.heard = now;
                known.visit.committed = Some(now);
                known.has_records = false;
            });
    }

    /// Records a successful poll of several topics, which began at `begun`.
    pub(super) fn note_topics_poll(
        &self,
        client: Option<SocketAddr>,
        poll: &MultiGroupPollRequest,
        begun: Timestamp,
        has_records: bool,
    ) {
        let now = self.node.time();
        self.visits
            .update(&poll.group, &poll.consumer, true, |known| {
                let visit = &mut known.visit;
                visit.heard = now;
                visit.client = client.map(broker_partitions::address::describe);
                if poll.auto_commit && has_records {
                    visit.committed = Some(now);
                } else if poll.done.is_some() && known.has_records {
                    visit.committed = visit.committed.max(Some(begun));
                }
                known.has_records = has_records;
            });
    }

    /// Records a successful request of a classic member.
    pub fn note_classic_request(
        &self,
        group: &str,
        member: &str,
        address: Option<SocketAddr>,
        client_id: Option<&str>,
        has_committed: bool,
    ) {
        let now = self.node.time();
        self.visits.update(group, member, true, |known| {
            let visit = &mut known.visit;
            visit.heard = now;
            visit.committed = has_committed.then_some(now).or(visit.committed);
            let address = address.map(broker_partitions::address::describe);
            visit.client = address.map(|it| with_client_id(it, client_id.unwrap_or_default()));
        });
    }

    pub async fn leave_for_client(
        &self,
        group: String,
        consumer: String,
    ) -> Result<(), GroupError> {
        self.visits
            .update(&group, &consumer, false, |known| known.is_leaving = true);
        let request = GroupRequest::Unsubscribe { group, consumer };
        self.call_group(request).await?.done()
    }

    /// Sends a request that returns a group description, and adds lags and member activity to it.
    pub async fn describe_in_full(
        &self,
        request: GroupRequest,
    ) -> Result<GroupDescription, GroupError> {
        let mut group = self.call_group(request).await?.described()?;
        self.add_offsets_and_lags(std::slice::from_mut(&mut group))
            .await;
        self.add_visits(&mut group).await;
        Ok(group)
    }

    /// Returns the time of the last commit by a client that has not joined the group.
    pub(crate) async fn last_outside_commit(&self, group: &str) -> Option<Timestamp> {
        let visits = self.activity_everywhere(group).await.into_iter().flatten();
        visits
            .filter(|it| it.consumer.is_empty())
            .filter_map(|it| it.committed)
            .max()
    }

    /// Collects the activity of a group's consumers from all nodes, because a client may connect to any of them.
    async fn activity_everywhere(&self, group: &str) -> Vec<Vec<ActivityReport>> {
        let others = self.node.others();
        let asked = others
            .iter()
            .map(|id| rpc::activity(&self.remote, *id, group));
        let mut reports = join_all(asked).await;
        reports.push(self.activity_of(group));
        reports
    }

    /// Adds each member's address and last request time.
    async fn add_visits(&self, group: &mut GroupDescription) {
        let reports = self.activity_everywhere(&group.name).await;

        let mut shared = HashSet::new();
        for visits in &reports {
            // A node reports that two clients share a consumer name by listing that consumer twice.
            let mut named = HashSet::new();
            let again = visits.iter().filter(|visit| !named.insert(&visit.consumer));
            shared.extend(again.map(|visit| visit.consumer.clone()));
        }

        let mut newest = HashMap::<String, ActivityReport>::new();
        for visit in reports.into_iter().flatten() {
            group.committed = group.committed.max(visit.committed);
            match newest.get(&visit.consumer) {
                Some(known) if known.heard >= visit.heard => {}
                _ => drop(newest.insert(visit.consumer.clone(), visit)),
            }
        }

        for member in &mut group.members {
            let name = member.consumer.as_ref();
            member.is_shared = name.is_some_and(|name| shared.contains(name));

            let visit = newest
                .remove(&member.member_id)
                .or_else(|| newest.remove(name?));
            if let Some(visit) = visit {
                member.client = visit.client;
                member.heard = Some(visit.heard);
            }
        }
    }
}

/// Appends the id of a Kafka client to its address.
pub(crate) fn with_client_id(address: String, id: &str) -> String {
    match id.split_at(id.floor_char_boundary(CLIENT_ID_BYTES_MAX)).0 {
        "" => address,
        id => format!("{address} ({id})"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_consumer_names_evicts_the_silent_ones() {
        let activity = ConsumerActivity::new(4 * 100 * CONSUMER_BYTES_MAX);
        for number in 0..1_000 {
            let now = Timestamp::from_millis(number).unwrap();
            for (group, consumer) in [("flood", &*number.to_string()), ("steady", "c")] {
                activity.update(group, consumer, true, |it| it.visit.heard = now);
            }
            assert!(activity.of("flood").len() <= 100);
        }
        assert_eq!(activity.of("steady").len(), 1);
    }
}
