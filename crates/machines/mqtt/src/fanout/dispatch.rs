//! Matches the records of a chunk, and fills the inboxes.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cell::OnceCell;

use model::TopicName;
use sorted::Order as _;
use wire::Cursor;
use wire::mqtt::name_of;

use super::subscriber::{Subscriber, advance, is_before, pass};
use super::tree::FilterTree;
use super::{DispatchOutcome, Fanout, ReadChunk, SubscriberId};
use crate::{Delivery, DeliveryOptions, Position, Qos, SharedMessage, Subscription};

/// The cost of inserting one filter into a [`FilterTree`], in units of the cost of finding one matching subscription.
const MATCHES_PER_INSERTION: usize = 32;

impl Fanout {
    /// Distributes a chunk to the live subscribers, or to the `members` of a catch-up read. A subscriber that has no
    /// room for a record starts to lag at that record.
    pub(super) fn dispatch(
        &mut self,
        chunk: &ReadChunk<'_>,
        members: Option<&[SubscriberId]>,
    ) -> DispatchOutcome {
        self.choose_audit(chunk);
        let is_live = members.is_none();

        let own_tree = OnceCell::new();
        // A catch-up read starts with the shared filter tree, which also matches subscribers that the read does not
        // serve. Once those wasted matches have cost as much as building a separate tree for the read's members, the
        // read builds that tree.
        let mut waste_left = members.map_or(usize::MAX, |it| {
            MATCHES_PER_INSERTION * self.filter_count(it)
        });

        let link = chunk.end.topic();
        let positions = chunk.records.iter().map(|it| (it.partition, it.offset));
        let mut next = chunk.end.clone().before(positions);
        let mut dispatched = DispatchOutcome::default();
        let mut matches = Vec::new();

        for record in chunk.records {
            let position = Position::of(link, record);
            matches.clear();
            match record.record.key.as_deref().and_then(name_of) {
                Some(name) if self.claim.as_ref().is_none_or(|it| it.matches(name)) => {
                    own_tree
                        .get()
                        .unwrap_or(&self.filters)
                        .find(name, &mut matches);
                }
                _ => dispatched.unnamed += 1,
            }

            let found = matches.len();
            matches.retain(|(id, _)| match self.subscribers.get(id.0) {
                Some(Some(it)) => match &it.lag {
                    Some(lag) => it.is_in_read && !is_before(position, lag),
                    None => is_live,
                },
                _ => false,
            });
            waste_left = waste_left.saturating_sub(found - matches.len());
            if let Some(members) = members.filter(|_| waste_left == 0) {
                own_tree.get_or_init(|| self.tree_of(members));
            }

            let entry = matches
                .first()
                .and_then(|_| SharedMessage::of(link, record, &self.meter));
            matches.order_by_key(|(id, _)| *id);
            for own in matches.chunk_by(|a, b| a.0 == b.0) {
                let Some(entry) = &entry else {
                    break;
                };
                let Some((id, _)) = own.first() else {
                    break;
                };
                let Some(Some(subscriber)) = self.subscribers.get_mut(id.0) else {
                    continue;
                };
                let Some(grant) = grant(subscriber, own, entry, &self.topic, chunk) else {
                    continue;
                };

                subscriber.skip_to(&next);
                let entry = if subscriber.has_room_for(entry, &self.meter) {
                    Some(Arc::clone(entry))
                } else if subscriber.is_waiting() {
                    self.meter
                        .overdraw(&subscriber.tenant)
                        .and_then(|meter| SharedMessage::of(link, record, &meter))
                } else {
                    None
                };

                if let Some(entry) = entry {
                    dispatched
                        .wakers
                        .extend(subscriber.push(Delivery { entry, grant }, &self.meter));
                } else {
                    advance(subscriber.lag.get_or_insert_with(|| next.clone()), &next);
                    subscriber.is_in_read = false;
                    dispatched.needs_catch_up |= subscriber.is_waiting();
                    self.lagging.insert(*id);
                }
            }

            pass(&mut next, position);
        }
        dispatched
    }

    fn filter_count(&self, members: &[SubscriberId]) -> usize {
        self.found(members).map(|(_, it)| it.filters.len()).sum()
    }

    fn tree_of(&self, members: &[SubscriberId]) -> FilterTree {
        let mut tree = FilterTree::default();
        for (id, subscriber) in self.found(members) {
            (subscriber.filters.values()).for_each(|it| tree.insert(id, Arc::clone(it)));
        }
        tree
    }

    fn found(&self, ids: &[SubscriberId]) -> impl Iterator<Item = (SubscriberId, &Subscriber)> {
        ids.iter()
            .filter_map(|id| Some((*id, self.subscribers.get(id.0)?.as_ref()?)))
    }
}

/// Combines a subscriber's matching subscriptions. Returns `None` if the entry is not to be delivered for any of them.
fn grant(
    subscriber: &Subscriber,
    matches: &[(SubscriberId, &Subscription)],
    entry: &SharedMessage,
    topic: &TopicName,
    chunk: &ReadChunk<'_>,
) -> Option<DeliveryOptions> {
    let precedes = |cursor: &Arc<Cursor>| {
        is_before(entry.position, cursor) || chunk.later.contains(&cursor.topic())
    };
    let matching = matches.iter().map(|(_, subscription)| *subscription);
    let begun = matching.filter(|it| !it.start_in(topic).is_some_and(precedes));
    let grant = DeliveryOptions::combined(entry, &subscriber.client, begun);
    grant.filter(|it| {
        it.qos > Qos::AtMostOnce || !subscriber.online_since.as_ref().is_some_and(precedes)
    })
}
