//! Takes over the delayed messages that this node had as a member of a cluster which was lost.

use std::sync::Arc;

use broker_api::error::TopicError;
use broker_partitions::topic::Topic;
use broker_publish::StoredRange;
use futures_util::future::BoxFuture;
use model::{Delivered, Offset, TopicId, TopicName};
use seglog::{ReadError, Store};
use sorted::SortedMap;

use crate::entry::Entry;
use crate::{LOCAL_LOG, Scheduler};

impl Scheduler {
    /// Schedules the messages that wait in the local log of another store. `topic_of` finds their topics.
    pub async fn take_over<'a>(
        self: &Arc<Self>,
        store: &Arc<dyn Store>,
        topic_of: &(dyn Fn(TopicName) -> BoxFuture<'a, Result<Arc<Topic>, TopicError>> + Sync),
    ) -> Result<(), String> {
        let bounds = match store.bounds(LOCAL_LOG) {
            Err(ReadError::NoPartition) => return Ok(()),
            bounds => bounds.map_err(|it| it.to_string())?,
        };
        let mut range = StoredRange {
            store: Arc::clone(store),
            log: LOCAL_LOG,
            offsets: bounds.start..bounds.end,
        };
        let waiting = self.waiting_in(range.clone()).await?;
        while let Some(entries) = self.next_entries(&mut range).await? {
            let mut by_topic = SortedMap::<TopicName, Vec<_>>::new();
            for (offset, entry) in entries {
                if let Entry::Add {
                    target, message, ..
                } = entry
                    && waiting.get(&(target.id, message.id.clone())) == Some(&offset)
                {
                    by_topic.entry(target.name).or_default().push(message);
                }
            }
            for (name, messages) in by_topic {
                let topic = topic_of(name).await.map_err(|it| it.to_string())?;
                self.restore(&topic, messages)
                    .await
                    .map_err(|it| it.to_string())?;
            }
        }
        Ok(())
    }

    /// Returns the offset of the last `Add` of each waiting message, by its topic and id.
    async fn waiting_in(
        &self,
        mut range: StoredRange,
    ) -> Result<SortedMap<(TopicId, String), Offset>, String> {
        let mut waiting = SortedMap::new();
        while let Some(entries) = self.next_entries(&mut range).await? {
            for (offset, entry) in entries {
                match entry {
                    Entry::Add {
                        target, message, ..
                    } => {
                        waiting.insert((target.id, message.id), offset);
                    }
                    Entry::Remove { topic, messages } => {
                        for message in messages {
                            waiting.remove(&(topic, message.id));
                        }
                    }
                    Entry::Discard { topic } => waiting.retain(|(id, _), _| *id != topic),
                    Entry::Release { .. } => {}
                }
            }
        }
        Ok(waiting)
    }

    async fn next_entries(
        &self,
        range: &mut StoredRange,
    ) -> Result<Option<Vec<(Offset, Entry)>>, String> {
        let records = self
            .publish
            .read_next(range)
            .await
            .map_err(|it| it.to_string())?;
        let decode = |it: Delivered| {
            let entry = Entry::decode(it.record.value.as_deref().unwrap_or_default());
            Ok((it.offset, entry.map_err(|it| it.to_string())?))
        };
        records
            .map(|it| it.into_iter().map(decode).collect())
            .transpose()
    }
}
