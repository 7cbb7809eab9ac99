//! The members of a share group (KIP-932).
//!
//! Every member gets every partition of its topics, so no assignment depends on another member, and nothing is handed
//! over. Members are not stored: after a failover they are unknown, and join again.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use model::limits::{GROUP_BYTES_MAX, GROUP_MEMBERS_MAX};
use model::{Instant, TopicId, TopicName};
use sorted::{SortedMap, SortedSet};

/// The approximate memory of a member, and of each reference to a topic, not counting their strings.
const MEMBER_BYTES: usize = 384;
const TOPIC_BYTES: usize = 96;
/// Kafka's epochs are signed.
const EPOCH_MAX: u32 = i32::MAX as u32;

#[derive(Debug, Default)]
pub struct Members {
    /// The group epoch. It increases when a member joins, leaves, or gets a different assignment.
    epoch: u32,
    all: SortedMap<Arc<str>, MemberSession>,
    bytes: usize,
}

#[derive(Debug)]
struct MemberSession {
    member: Member,
    heard: Instant,
    user: Option<Arc<str>>,
    /// The subscribed topics that did not exist at the last heartbeat.
    awaited: SortedSet<TopicName>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub identity: MemberIdentity,
    pub epoch: u32,
    pub topics: SortedSet<TopicName>,
    pub assignment: Vec<AssignedTopic>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberIdentity {
    /// Chosen by the client.
    pub id: Arc<str>,
    pub client: Arc<str>,
    pub host: Arc<str>,
    pub rack: Option<Arc<str>>,
}

/// All partitions of a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AssignedTopic {
    pub name: TopicName,
    pub id: TopicId,
    pub partitions: u32,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Heartbeat {
    pub identity: MemberIdentity,
    /// The member's last epoch, or 0 to join.
    pub epoch: u32,
    /// `None` keeps the subscription.
    pub topics: Option<SortedSet<TopicName>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemberError {
    Unknown,
    /// The member sent an epoch that is higher than its current one.
    Fenced,
    /// The group has too many members or subscriptions, or the node too little memory.
    GroupFull,
}

impl Members {
    /// Admits a member, or renews its session. The member's memory may grow by up to `room` bytes. Returns its topics, each
    /// with a flag that is true if the topic did not exist at the last heartbeat.
    pub fn heartbeat(
        &mut self,
        now: Instant,
        beat: Heartbeat,
        room: usize,
    ) -> Result<Vec<(TopicName, bool)>, MemberError> {
        let known = self.all.get(&beat.identity.id);
        match known {
            None if beat.epoch > 0 => return Err(MemberError::Unknown),
            None if self.all.len() >= GROUP_MEMBERS_MAX => return Err(MemberError::GroupFull),
            // Only a later epoch is refused. An earlier one means that a response was lost, which is harmless because no
            // partition is exclusive.
            Some(it) if beat.epoch > it.member.epoch => return Err(MemberError::Fenced),
            _ => {}
        }
        let id = Arc::clone(&beat.identity.id);
        if known.is_none() || beat.topics.is_some() {
            self.subscribe(now, beat, room)?;
        }
        let tracked = self.all.get_mut(&id).ok_or(MemberError::Unknown)?;
        tracked.heard = now;
        let topics = tracked.member.topics.iter();
        Ok(Vec::from_iter(
            topics.map(|it| (it.clone(), tracked.awaited.contains(it))),
        ))
    }

    /// Sets a member's assignment, and the list of its subscribed topics that do not exist. Returns the member's epoch.
    pub fn assign(
        &mut self,
        id: &str,
        mut assignment: Vec<AssignedTopic>,
        mut awaited: SortedSet<TopicName>,
    ) -> Result<u32, MemberError> {
        let next = self.next_epoch();
        let tracked = self.all.get_mut(id).ok_or(MemberError::Unknown)?;
        let member = &mut tracked.member;
        // Another heartbeat may have changed the subscription concurrently.
        assignment.retain(|it| member.topics.contains(&it.name));
        awaited.retain(|it| member.topics.contains(it));
        tracked.awaited = awaited;
        if member.epoch == 0 || member.assignment != assignment {
            self.epoch = next;
            member.epoch = next;
            member.assignment = assignment;
        }
        Ok(member.epoch)
    }

    /// Removes a member. Returns false if it is unknown.
    pub fn leave(&mut self, id: &str) -> bool {
        let Some(left) = self.all.remove(id) else {
            return false;
        };
        self.bytes -= left.member.bytes();
        self.epoch = self.next_epoch();
        true
    }

    /// Sets the user that sent a member's latest heartbeat.
    pub fn set_user(&mut self, id: &str, user: Option<Arc<str>>) {
        if let Some(tracked) = self.all.get_mut(id) {
            tracked.user = user;
        }
    }

    pub fn remove_users(&mut self, users: &SortedSet<String>) {
        self.remove_where(|it| it.user.as_deref().is_some_and(|user| users.contains(user)));
    }

    /// Removes the members that have been silent for `session_timeout`.
    pub fn expire(&mut self, now: Instant, session_timeout: Duration) {
        self.remove_where(|it| now.since(it.heard) >= session_timeout);
    }

    pub fn iter(&self) -> impl Iterator<Item = &Member> {
        self.all.values().map(|it| &it.member)
    }

    /// Returns each member with the time of its last heartbeat.
    pub fn heard(&self) -> impl Iterator<Item = (&Member, Instant)> {
        self.all.values().map(|it| (&it.member, it.heard))
    }

    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub const fn epoch(&self) -> u32 {
        self.epoch
    }

    /// Returns an estimate of the members' memory.
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    fn subscribe(&mut self, now: Instant, beat: Heartbeat, room: usize) -> Result<(), MemberError> {
        let previous = self.all.get(&beat.identity.id);
        let mut identity = beat.identity;
        identity.rack = identity
            .rack
            .or_else(|| previous?.member.identity.rack.clone());
        let member = Member {
            identity,
            epoch: previous.map_or(0, |it| it.member.epoch),
            topics: beat.topics.unwrap_or_default(),
            assignment: previous
                .map(|it| it.member.assignment.clone())
                .unwrap_or_default(),
        };

        let before = previous.map_or(0, |it| it.member.bytes());
        let room = room.min(GROUP_BYTES_MAX.saturating_sub(self.bytes));
        if member.bytes().saturating_sub(before) > room {
            return Err(MemberError::GroupFull);
        }

        self.bytes = self.bytes - before + member.bytes();
        let tracked = MemberSession {
            awaited: previous.map(|it| it.awaited.clone()).unwrap_or_default(),
            member,
            heard: now,
            user: None,
        };
        self.all
            .insert(Arc::clone(&tracked.member.identity.id), tracked);
        Ok(())
    }

    fn remove_where(&mut self, is_gone: impl Fn(&MemberSession) -> bool) {
        let gone = self.all.iter().filter(|(_, it)| is_gone(it));
        for id in Vec::from_iter(gone.map(|(id, _)| Arc::clone(id))) {
            self.leave(&id);
        }
    }

    const fn next_epoch(&self) -> u32 {
        self.epoch % EPOCH_MAX + 1
    }
}

impl Member {
    /// Estimates the member's memory. Each subscribed topic counts twice, because its name also appears in the
    /// assignment or in `awaited`.
    fn bytes(&self) -> usize {
        let MemberIdentity {
            id,
            client,
            host,
            rack,
        } = &self.identity;
        let texts = id.len() + client.len() + host.len() + rack.as_ref().map_or(0, |it| it.len());
        let topics = self.topics.iter().map(|it| TOPIC_BYTES + it.as_str().len());
        MEMBER_BYTES + texts + 2 * topics.sum::<usize>()
    }
}
