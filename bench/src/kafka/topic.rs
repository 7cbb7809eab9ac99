//! A handle to the topic of one run.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::{ClientConfig, Offset, TopicPartitionList};

use crate::meter::Meter;
use crate::run::Run;

/// Timeout for a response, an acknowledgement or the next message.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Clone)]
pub(super) struct Topic {
    pub name: String,
    /// The run that writes the topic.
    pub run: Run,
    /// The bootstrap addresses and the user's client settings.
    pub client: ClientConfig,
    pub meter: Meter,
}

impl Topic {
    /// Runs blocking client code on another thread, so that a signal can still stop the servers.
    pub(super) async fn spawn<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let topic = self.clone();
        let done = tokio::task::spawn_blocking(move || work(&topic)).await;
        done.context("run a client")?
    }

    /// Returns the client settings, completed by `defaults`. The first value of a key wins.
    pub(super) fn config(&self, defaults: &[(&str, &str)]) -> ClientConfig {
        let mut config = self.client.clone();
        for (key, value) in defaults {
            if config.get(key).is_none() {
                config.set(*key, *value);
            }
        }
        config
    }

    /// Lists all partitions with the same offset.
    pub(super) fn partitions_at(&self, offset: Offset) -> Result<TopicPartitionList> {
        let mut list = TopicPartitionList::new();
        for partition in 0..i32::try_from(self.run.partitions)? {
            list.add_partition_offset(&self.name, partition, offset)?;
        }
        Ok(list)
    }

    /// Returns the number of stored messages, as the sum of the end offsets.
    pub(super) fn stored(&self) -> Result<u64> {
        self.stored_through(&self.client.create()?)
    }

    /// Returns the same as [`Self::stored`], and leaves `client` connected to all leaders.
    pub(super) fn stored_through(&self, client: &BaseConsumer) -> Result<u64> {
        let began = Instant::now();
        loop {
            match self.sum_end_offsets(client) {
                // The metadata can name a leader before that has opened the partition.
                Err(_) if began.elapsed() < TIMEOUT => std::thread::sleep(RETRY_INTERVAL),
                result => return result,
            }
        }
    }

    fn sum_end_offsets(&self, client: &BaseConsumer) -> Result<u64> {
        let ends = client.offsets_for_times(self.partitions_at(Offset::End)?, TIMEOUT);
        let mut stored = 0;
        for end in ends.context("list the end offsets")?.elements() {
            let Offset::Offset(offset) = end.offset() else {
                bail!(
                    "partition {} has no end offset: {:?}",
                    end.partition(),
                    end.error()
                );
            };
            stored += u64::try_from(offset)?;
        }
        Ok(stored)
    }
}
