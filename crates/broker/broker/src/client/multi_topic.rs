//! Operations that follow several topics. A named topic needs the right to read it. A pattern matches only the topics
//! that the caller may read, and is matched again whenever the rights change.

use broker_api::error::{AccessDenied, GroupError};
use broker_api::{
    Assignment, GroupJoinRequest, MultiCommit, MultiGroupPollRequest, MultiPollRequest,
    MultiPollResponse, TopicSet,
};
use broker_groups::message::multi_topic::Patterns;
use futures_util::future::BoxFuture;
use model::{TopicId, TopicName};
use sorted::SortedMap;

use super::Operation::Read;
use super::Resource::{Group, Topic};
use super::groups::call_in_order;
use super::{Call, Client, call};

/// The maximum total size of the role names that a group's pattern subscription stores with its user. They must fit in
/// the metadata of a commit.
const STORED_ROLES_BYTES_MAX: usize = model::limits::COMMIT_METADATA_BYTES_MAX * 3 / 4;

impl Client {
    pub fn poll_topics(
        &self,
        mut poll: MultiPollRequest,
    ) -> Call<'_, MultiPollResponse, GroupError> {
        poll.wait = self.caller().limit(poll.wait);
        let topics = poll.topics.clone();
        let read = call(self.authorize_topics(&topics), |services| async move {
            let mode = self.caller().read_mode;
            let may_read = self.may_read();
            services.read.poll_topics(poll, mode, &may_read).await
        });
        Box::pin(self.while_allowed(read, move || self.check_topics(&topics)))
    }

    pub fn group_poll_topics(
        &self,
        mut poll: MultiGroupPollRequest,
    ) -> Call<'_, MultiPollResponse, GroupError> {
        poll.wait = self.caller().limit(poll.wait);
        let topics = poll.topics.clone();
        let group = poll.group.clone();
        let granted = move || {
            self.check_topics(&topics)?;
            self.authorize(Read, Group(&group))
        };
        let read = call_in_order(granted(), |services, order| async move {
            let address = self.caller().address;
            let may_read = self.may_read();
            let patterns = self.patterns_in(&poll.topics)?;
            let polled = services
                .groups
                .poll_topics_for_client(address, poll, patterns, &may_read, order);
            let mut polled = self.as_tenant(polled).await?;
            polled.assignment = polled.assignment.map(|it| self.visible_assignment(it));
            Ok(polled)
        });
        Box::pin(self.while_allowed(read, move || granted().map(drop)))
    }

    /// Commits a group's offsets in several topics durably, with one write.
    pub fn commit_topics(&self, commit: MultiCommit) -> Call<'_, (), GroupError> {
        let granted = self.authorize(Read, Group(&commit.group));
        call(granted, |services| async move {
            let may_read = self.may_read();
            let committed = services.groups.commit_topics_for_client(commit, &may_read);
            self.as_tenant(committed).await
        })
    }

    /// Like [`group_subscribe`](Self::group_subscribe), for the named topics and those that match now.
    pub fn group_subscribe_topics(
        &self,
        subscribe: GroupJoinRequest,
        topics: TopicSet,
    ) -> Call<'_, Assignment, GroupError> {
        let granted = self.authorize_member(&subscribe.group, topics.names());
        call_in_order(granted, |services, order| async move {
            let patterns = self.patterns_in(&topics)?;
            let may_read = self.may_read();
            let joined = services
                .groups
                .subscribe_for_client(subscribe, &topics, patterns, &may_read, order);
            Ok(self.visible_assignment(self.as_tenant(joined).await?))
        })
    }

    /// Checks the caller's login, and its right to read each named topic.
    pub fn check_topics(&self, topics: &TopicSet) -> Result<(), AccessDenied> {
        self.authorize_topics(topics).map(drop)
    }

    /// Returns the topics of the set that exist on this node, and that the caller may read.
    pub fn readable_topics(&self, topics: &TopicSet) -> SortedMap<TopicName, TopicId> {
        let Ok(services) = self.authorize_topics(topics) else {
            return SortedMap::new();
        };
        let found = services.topics.matching(topics, &self.may_read());
        found.iter().map(|it| (it.name.clone(), it.id)).collect()
    }

    /// Like [`wait_shared`](Self::wait_shared). Completes when the [readable topics](Self::readable_topics) differ from
    /// `known`.
    pub fn wait_shared_topics<'a>(
        &'a self,
        topics: &'a TopicSet,
        known: &'a SortedMap<TopicName, TopicId>,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let Ok(services) = self.authorize_topics(topics) else {
                return;
            };
            let _waiting = services.node.counts.count_waiting();
            let may_read = self.may_read();
            let mut matches = services.topics.matches(topics, &may_read);
            let is_same = (matches.topics.iter().map(|it| &it.id)).eq(known.values());
            if is_same {
                tokio::select! {
                    biased;
                    () = matches.changed() => {}
                    _ = self.until_denied(|| self.check_topics(topics)) => {}
                }
            }
        })
    }

    fn patterns_in(&self, topics: &TopicSet) -> Result<Option<Patterns>, AccessDenied> {
        let Some(set) = topics.only_patterns() else {
            return Ok(None);
        };
        let services = self.authorize_login()?;
        let reader = (!self.has_all_rights()?).then(|| {
            let rules = services.access.rules(&services.node.catalog());
            let mut bytes = 0;
            self.caller().principal.subject().text(|role| {
                rules.name(role) && {
                    bytes += role.len() + 1;
                    bytes <= STORED_ROLES_BYTES_MAX
                }
            })
        });
        Ok(Some(Patterns { set, reader }))
    }

    fn may_read(&self) -> impl Fn(&TopicName) -> bool + Sync {
        |name| self.may(Read, Topic(name))
    }
}
