//! Reads and restores MQTT sessions.

use archive::Response;
use archive::contents::SavedSession;
use broker_api::error::{BackupError, TopicError};
use futures_util::{StreamExt as _, stream};
use model::{PartitionIndex, TopicName};
use mqtt::StoredSession;
use tasks::ConcurrentStreamExt as _;

use crate::Backups;

/// The number of sessions that are restored concurrently, so that they share their coordinators' syncs.
const SESSIONS_AT_ONCE: usize = 256;

impl Backups {
    pub(crate) async fn read_sessions(
        &self,
        partition: PartitionIndex,
        after: Option<String>,
    ) -> Result<Response, BackupError> {
        self.refresh().await?;
        let page = self.mqtt.back_up_sessions(partition, after).await;
        let (sessions, has_more) = page.map_err(TopicError::Unavailable)?;
        let next = sessions
            .last()
            .filter(|_| has_more)
            .map(|it| it.0.to_string());
        let encode = |(client, it)| SavedSession(StoredSession::encode(it, client).into());
        let sessions = sessions.into_iter().map(encode).collect();
        Ok(Response::Sessions { sessions, next })
    }

    pub(crate) async fn put_sessions(
        &self,
        sessions: Vec<(SavedSession, Vec<TopicName>)>,
    ) -> Result<Response, BackupError> {
        let decode =
            |(it, topics): (SavedSession, _)| Some((StoredSession::decode(&it.0)?, topics));
        let sessions: Option<Vec<_>> = sessions.into_iter().map(decode).collect();
        let invalid = || BackupError::Invalid("an MQTT session cannot be decoded".to_owned());
        let mut stored = stream::iter(sessions.ok_or_else(invalid)?)
            .map(|((client, it), topics)| self.mqtt.restore_session(client, it, topics))
            .run_unordered(SESSIONS_AT_ONCE);
        let mut has_room = true;
        while let Some(outcome) = stored.next().await {
            has_room &= outcome.map_err(TopicError::Unavailable)?;
        }
        Ok(Response::SessionsStored(has_room))
    }
}
