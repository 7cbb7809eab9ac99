//! The parameters that filter records by key, and the start position `last:N`.

use broker::{KeyFilter, MultiReadStart, ReadStart, TopicSet};
use bytes::Bytes;
use door::LastRecords;
use http_api::Encoding;
use model::{ErrorCode, PartitionIndex, TopicName};

use crate::convert::decode;
use crate::door::Door;
use crate::error::HttpError;

/// A reader's key filter, and its start position if that is `last:N` or `last-per-key`. `N` counts only matching
/// records.
#[derive(Debug, Default)]
pub(crate) struct KeyedRead {
    pub(crate) filter: Option<KeyFilter>,
    last: Option<LastRecords>,
}

impl KeyedRead {
    pub(crate) fn new(
        key: Option<String>,
        key_prefix: Option<String>,
        encoding: Option<Encoding>,
    ) -> Result<Self, HttpError> {
        let bytes = |field, text: Option<String>| {
            let decoded =
                text.map(|it| decode(field, Bytes::from(it), encoding.unwrap_or_default()));
            decoded
                .transpose()
                .map_err(|error| HttpError::invalid_query(&error.body().message))
        };
        let key = bytes("'key'", key)?;
        let prefix = bytes("'key_prefix'", key_prefix)?;
        let filter = door::key_filter(key, prefix, ErrorCode::InvalidQuery)?;
        Ok(Self { filter, last: None })
    }

    /// If `from` is `last:N` or `last-per-key`, parses it and removes it from the request. If the request also has a
    /// cursor, `from` is left in place, so that it is later refused like any other `from` that comes with a cursor.
    pub(crate) fn starting(
        mut self,
        cursor: Option<&str>,
        from: &mut Option<String>,
    ) -> Result<Self, HttpError> {
        if let (None, Some(text)) = (cursor, from.as_deref()) {
            self.last = LastRecords::parse("from", text)?;
        }
        from.take_if(|_| self.last.is_some());
        Ok(self)
    }

    /// Boxes the parameters. Returns `None` if there is no filter, `last:N` or `last-per-key`, so that an ordinary read
    /// holds no allocation while it waits.
    pub(crate) fn boxed(self) -> Option<Box<Self>> {
        (self.filter.is_some() || self.last.is_some()).then(|| Box::new(self))
    }

    /// Returns the start position in one topic: the position of `last:N` or `last-per-key` if one was given, and
    /// otherwise `start`.
    pub(crate) async fn start(
        &self,
        door: &Door,
        topic: &TopicName,
        partitions: Option<&[PartitionIndex]>,
        start: ReadStart,
    ) -> Result<ReadStart, HttpError> {
        let Some(last) = self.last else {
            return Ok(start);
        };
        let partitions = partitions.map(<[_]>::to_vec);
        Ok(last
            .in_topic(door, topic, partitions, self.filter.clone())
            .await?)
    }

    /// Returns the start in several topics, like [`start`](Self::start).
    pub(crate) async fn multi_start(
        &self,
        door: &Door,
        topics: &TopicSet,
        start: MultiReadStart,
    ) -> Result<MultiReadStart, HttpError> {
        match self.last {
            Some(last) => Ok(last.in_topics(door, topics, self.filter.clone()).await?),
            None => Ok(start),
        }
    }
}
