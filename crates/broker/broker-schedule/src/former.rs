//! Recovers delayed messages from the store that this node used in a previous cluster, which has since been lost.

use std::sync::Arc;

use broker_api::error::TopicError;
use broker_partitions::topic::Topic;
use broker_publish::StoredRange;
use futures_util::future::BoxFuture;
use model::{Delivered, Offset, TopicName};
use seglog::{ReadError, Store};
use sorted::SortedMap;

use crate::entry::Entry;
use crate::index::Index;
use crate::log::decode;
use crate::{LOCAL_LOG, Scheduler};

impl Scheduler {
    /// Schedules the messages that are waiting in the local log of another store. `topic_of` looks up their topics.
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

        // The first pass builds the index, which tells the second pass which messages are still waiting.
        let mut index = Index::default();
        let mut unread = range.clone();
        while let Some(entries) = self.next_entries(&mut unread).await? {
            for (offset, entry) in entries {
                index.apply(offset, &entry, 0);
            }
        }

        while let Some(entries) = self.next_entries(&mut range).await? {
            let mut by_topic = SortedMap::<TopicName, Vec<_>>::new();
            for (offset, entry) in entries {
                if index.is_waiting(offset, &entry)
                    && let Entry::Add {
                        target, message, ..
                    } = entry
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

    async fn next_entries(
        &self,
        range: &mut StoredRange,
    ) -> Result<Option<Vec<(Offset, Entry)>>, String> {
        let records = self.publish.read_next(range).await;
        let records = records.map_err(|it| it.to_string())?;
        let decode = |it: Delivered| Ok((it.offset, decode(it.record)?.0));
        records
            .map(|it| it.into_iter().map(decode).collect())
            .transpose()
    }
}
