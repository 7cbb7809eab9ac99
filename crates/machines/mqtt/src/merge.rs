//! Merges the copies of a session into one session.
//!
//! [`SessionCopies`] is a state-based CRDT (Shapiro et al., 2011): merging is commutative, associative and idempotent.
//! It keeps the latest tombstone, and the latest copy of each branch that the tombstone does not cover. The session is
//! a function of that state, so it does not depend on the order in which the copies have arrived.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::fmt::Debug;

use model::{Timestamp, TopicId};
use wire::Cursor;

use crate::fanout::earliest;
use crate::{SessionHeader, StoredSession, Tombstone};

/// The known copies of one client's session.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SessionCopies {
    tombstone: Option<Tombstone>,
    /// The latest copy of each [branch](branch_of), sorted from newest to oldest.
    copies: Vec<StoredSession>,
}

/// The order of a topic's *links*: the topic and its predecessors. Each change of the topic's mode or partition count
/// adds a link with a new id.
pub trait LinkOrder: Debug + Send + Sync {
    /// Returns a number that is higher for a later link of the same topic.
    fn generation_of(&self, link: TopicId) -> usize;
}

/// The order for topics that have never changed.
#[derive(Debug)]
pub(crate) struct SingleLink;

impl LinkOrder for SingleLink {
    fn generation_of(&self, _: TopicId) -> usize {
        0
    }
}

impl SessionCopies {
    /// Creates the state for a single copy, which may be a [tombstone](Tombstone::to_session).
    pub fn of(copy: StoredSession) -> Self {
        match Tombstone::from_header(&copy.header) {
            Some(tombstone) => Self::ended(tombstone),
            None => Self {
                tombstone: Tombstone::implied_by(&copy.header),
                copies: Vec::from([copy]),
            },
        }
    }

    pub const fn ended(tombstone: Tombstone) -> Self {
        Self {
            tombstone: Some(tombstone),
            copies: Vec::new(),
        }
    }

    /// Merges two states. Copies with the same version have the same contents, and the one from `other` is kept.
    #[must_use]
    pub fn merged(mut self, other: Self) -> Self {
        let tombstones = self.tombstone.into_iter().chain(other.tombstone);
        self.tombstone = tombstones.reduce(Tombstone::merged);

        for copy in other.copies {
            let branch = branch_of(&copy);
            let place = (self.copies).partition_point(|it| version(it) > version(&copy));
            let mut later = self.copies.iter().take(place);
            if later.all(|it| branch_of(it) != branch) {
                self.copies.retain(|it| branch_of(it) != branch);
                self.copies.insert(place, copy);
            }
        }

        if let Some(tombstone) = &self.tombstone {
            self.copies.retain(|it| !tombstone.covers(&it.header));
        }
        self
    }

    pub const fn tombstone(&self) -> Option<&Tombstone> {
        self.tombstone.as_ref()
    }

    /// Returns the session that a client resumes at `time`: the latest copy, merged with the earlier copies that its
    /// connection should have resumed but did not find.
    pub fn session(&self, time: Timestamp, links: &dyn LinkOrder) -> Option<StoredSession> {
        let mut parts = self.parts(time);
        let latest = parts.next()?;
        let mut session = parts.fold(latest.clone(), |later, earlier| {
            inherit(later, earlier, links)
        });

        // A merged session must differ in lineage from its latest copy, because a node detects the merge by comparing
        // the two.
        let is_merged = session.header.lacks_predecessor != latest.header.lacks_predecessor;
        if is_merged && session.header.lineage == latest.header.lineage {
            session.header.lineage = !latest.header.lineage;
        }
        Some(session)
    }

    /// Returns the copies that are merged into the [session](Self::session), the latest first.
    pub(crate) fn parts(&self, time: Timestamp) -> impl Iterator<Item = &StoredSession> {
        let mut heir = None::<&SessionHeader>;
        self.copies.iter().filter(move |copy| {
            let is_part = heir.is_none_or(|it| would_resume(it, &copy.header, time));
            if is_part {
                heir = Some(&copy.header);
            }
            is_part
        })
    }
}

/// Returns a copy's *branch*. A later copy replaces an earlier one on the same branch, whereas copies on different
/// branches are merged.
///
/// The lineage alone does not identify a branch. A merged session inherits the lineage of the earliest copy in it, and
/// another node may resume that earliest copy unmerged. The two then differ only in `lacks_predecessor`, which a merge
/// clears.
const fn branch_of(copy: &StoredSession) -> (u64, bool) {
    (copy.header.lineage, copy.header.lacks_predecessor)
}

/// Returns the sort key for the copies of a session. At the same revision, a connection's own copy sorts after the
/// merged session made from it, because the merged session has `lacks_predecessor` unset.
fn version(copy: &StoredSession) -> impl Ord + use<> {
    let header = &copy.header;
    (
        header.connected_at,
        header.connection,
        header.revision,
        header.lacks_predecessor,
        header.lineage,
    )
}

/// Returns true if the client of `later` would have resumed `earlier` if its node had found that session.
fn would_resume(later: &SessionHeader, earlier: &SessionHeader, time: Timestamp) -> bool {
    let are_persistent = later.expiry.is_persistent() && earlier.expiry.is_persistent();
    let may_resume = later.user == earlier.user && !earlier.has_ended(time);
    later.lacks_predecessor && are_persistent && may_resume
}

/// Merges an earlier session into a later one: takes the union of their subscriptions, and the earlier of their
/// positions.
fn inherit(
    mut later: StoredSession,
    earlier: &StoredSession,
    links: &dyn LinkOrder,
) -> StoredSession {
    later.header.lineage = earlier.header.lineage;
    later.header.lacks_predecessor = false;
    later.header.is_resumed = true;

    for (filter, subscription) in &earlier.subscriptions {
        let mut subscription = Arc::clone(subscription);
        if let Some(current) = later.subscriptions.get(filter) {
            let joined = Arc::make_mut(&mut subscription);
            joined.options = current.options;
            // Use the earlier start cursor, which either session may have: a client can subscribe in one session, use
            // the other session for a while, and then resume the first.
            for (topic, start) in &mut joined.starts {
                let own = current.start_in(topic).map(Arc::as_ref);
                *start = Arc::new(earlier_of(start, own, links));
            }
        }
        later.subscriptions.insert(filter.clone(), subscription);
    }

    // The client has dropped the in-flight packets of an earlier connection, so their messages must be read again.
    let keeps_packets = later.header.connection == earlier.header.connection;
    for (topic, cursor) in &earlier.progress.cursors {
        let cursor = if keeps_packets {
            cursor.clone()
        } else {
            earlier.progress.before_open(cursor)
        };
        // Take the earlier position in each partition. The earlier session may have read further than the later one in
        // some partition, such as the origin log of its own node.
        let own = later.progress.cursors.iter().find(|it| it.0 == *topic);
        let cursor = earlier_of(&cursor, own.map(|it| &it.1), links);
        later.progress.set_cursor(topic, cursor);
    }
    later.progress.adopt_stranded(&earlier.progress);
    later
}

/// Returns the position from which a reader misses nothing that follows either cursor. They may be in different links.
fn earlier_of(first: &Cursor, second: Option<&Cursor>, links: &dyn LinkOrder) -> Cursor {
    let Some(second) = second else {
        return first.clone();
    };
    let generation = |it: &Cursor| links.generation_of(it.topic());
    match generation(first).cmp(&generation(second)) {
        Ordering::Less => first.clone(),
        Ordering::Equal => earliest(first, [second].into_iter()),
        Ordering::Greater => second.clone(),
    }
}
