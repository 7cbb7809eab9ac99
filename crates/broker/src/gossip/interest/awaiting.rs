//! Subscriptions of nodes to topics that do not exist yet. The node that was asked remembers them, also over a restart, and
//! subscribes once there is a gossiped topic of the name. A topic that nodes lead needs no subscription.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use model::limits::TOPICS_AWAITED_MAX;
use model::{NodeId, TopicName};

use crate::error::TopicError;
use crate::gossip::Gossip;

/// What is remembered.
#[derive(Debug, Default)]
pub(crate) struct Awaited {
    /// `None` before they were read.
    rows: tokio::sync::Mutex<Option<BTreeSet<(TopicName, NodeId)>>>,
    has_some: AtomicBool,
}

impl Awaited {
    /// Whether a new topic may be among them.
    pub(crate) fn has_some(&self) -> bool {
        self.has_some.load(Ordering::SeqCst)
    }
}

impl Gossip {
    /// Remembers that a node shall keep a topic which a publish would create, or forgets it.
    pub(super) async fn await_topic(
        &self,
        name: &TopicName,
        node: NodeId,
        is_on: bool,
    ) -> Result<(), TopicError> {
        let mut awaited = self.interests.awaited.rows.lock().await;
        let awaited = self.read_awaited(&mut awaited).await?;
        if is_on && awaited.len() >= TOPICS_AWAITED_MAX {
            let why = format!(
                "this node remembers {TOPICS_AWAITED_MAX} subscriptions to topics that do not exist, and no more; create the \
                 topic first"
            );
            return Err(TopicError::TooMany(why));
        }
        let row = (name.clone(), node);
        if awaited.contains(&row) != is_on {
            self.note_awaited(&row, is_on).await?;
            let _ = if is_on {
                awaited.insert(row)
            } else {
                awaited.remove(&row)
            };
            self.note_some(!awaited.is_empty());
        }
        Ok(())
    }

    /// Subscribes nodes to topics that have come.
    pub(super) async fn subscribe_awaited(&self) {
        for row in self.awaited_and_there().await {
            let (name, node) = &row;
            if let Err(error) = self.end_await(&row).await {
                tracing::debug!(topic = %name, %node, %error, "not subscribed yet");
            }
        }
    }

    async fn awaited_and_there(&self) -> Vec<(TopicName, NodeId)> {
        let mut awaited = self.interests.awaited.rows.lock().await;
        let is_there = |(name, _): &&(TopicName, NodeId)| self.topics.by_name(name).is_some();
        match self.read_awaited(&mut awaited).await {
            Ok(awaited) => awaited.iter().filter(is_there).cloned().collect(),
            Err(error) => {
                tracing::debug!(%error, "awaited topics cannot be read yet");
                Vec::new()
            }
        }
    }

    async fn end_await(&self, row: &(TopicName, NodeId)) -> Result<(), TopicError> {
        let (name, node) = row;
        if self.topics.gossiped_by_name(name).is_some() {
            Box::pin(self.subscribe_node(name, *node, true)).await?;
        }
        // Deleted again already, it is awaited as before.
        if self.topics.by_name(name).is_none() {
            return Ok(());
        }
        let mut awaited = self.interests.awaited.rows.lock().await;
        let awaited = self.read_awaited(&mut awaited).await?;
        self.note_awaited(row, false).await?;
        awaited.remove(row);
        self.note_some(!awaited.is_empty());
        Ok(())
    }

    fn note_some(&self, has_some: bool) {
        let noted = &self.interests.awaited.has_some;
        noted.store(has_some, Ordering::SeqCst);
    }

    async fn read_awaited<'a>(
        &self,
        known: &'a mut Option<BTreeSet<(TopicName, NodeId)>>,
    ) -> Result<&'a mut BTreeSet<(TopicName, NodeId)>, TopicError> {
        if known.is_none() {
            let rows = self.node.metadata.run(|it| it.awaited()).await?;
            self.note_some(!rows.is_empty());
            *known = Some(rows);
        }
        Ok(known.get_or_insert_default())
    }

    async fn note_awaited(
        &self,
        (name, node): &(TopicName, NodeId),
        is_on: bool,
    ) -> Result<(), TopicError> {
        let (name, node) = (name.clone(), *node);
        let noted = self
            .node
            .metadata
            .run(move |it| it.set_awaited(&name, node, is_on));
        Ok(noted.await?)
    }
}
