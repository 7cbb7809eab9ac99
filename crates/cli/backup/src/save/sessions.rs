//! Copies the MQTT sessions. Each run copies all of them.

use archive::contents::SavedSession;
use archive::{DataFile, Request, Response};
use backup_records::FILE_BYTES;
use backup_records::calls::unexpected;
use backup_records::check::read_sessions;
use backup_records::log::CopyError;
use model::{ErrorCode, PartitionIndex};
use mqtt::StoredSession;
use mqtt::coordinator::COORDINATORS;
use sorted::SortedSet;
use terminal::exit::Outcome;

use super::Run;

impl Run {
    /// Copies all sessions into files. If a coordinator is unavailable, adds the sessions of the last backup that no
    /// coordinator has listed now, because they may belong to the unavailable one.
    pub(super) async fn copy_sessions(&self) -> Outcome<Vec<DataFile>> {
        let mut files = Vec::new();
        let mut pending = Vec::new();
        let mut bytes = 0;
        let mut clients = SortedSet::new();
        let mut is_complete = true;

        for partition in (0..COORDINATORS).map(PartitionIndex) {
            let mut after = None;
            loop {
                let page = self.read_sessions(partition, after).await;
                let page = self.unless_unavailable("some MQTT sessions", page)?;
                is_complete &= page.is_some();
                let (sessions, next) = page.unwrap_or_default();

                let decoded = sessions
                    .iter()
                    .filter_map(|it| StoredSession::decode(&it.0));
                clients.extend(decoded.map(|(client, _)| client));
                bytes += sessions.iter().map(|it| it.0.len()).sum::<usize>();
                pending.extend(sessions);
                if bytes >= FILE_BYTES {
                    files.push(self.write_sessions(std::mem::take(&mut pending)).await?);
                    bytes = 0;
                }

                match next {
                    Some(_) => after = next,
                    None => break,
                }
            }
        }
        let mut parts = vec![pending];

        let earlier = self.previous.iter().filter(|_| !is_complete);
        for file in earlier.flat_map(|it| it.sessions.clone()) {
            let sessions = self
                .copier
                .directory
                .run(move |it| read_sessions(it, &file))
                .await?;
            let unlisted = sessions.into_iter().filter(|(it, _)| !clients.contains(it));
            parts.push(
                unlisted
                    .map(|(client, it)| SavedSession(it.encode(client).into()))
                    .collect(),
            );
        }

        for part in parts.into_iter().filter(|it| !it.is_empty()) {
            files.push(self.write_sessions(part).await?);
        }
        Ok(files)
    }

    async fn read_sessions(
        &self,
        partition: PartitionIndex,
        after: Option<String>,
    ) -> Result<(Vec<SavedSession>, Option<String>), CopyError> {
        let request = Request::ReadSessions { partition, after };
        match self.copier.client.call(&request).await {
            Ok(Response::Sessions { sessions, next }) => Ok((sessions, next)),
            // The node runs an earlier release, which does not support MQTT.
            Err(error) if error.code() == Some(ErrorCode::InvalidRequest) => Ok((Vec::new(), None)),
            Ok(_) => Err(unexpected().into()),
            Err(error) => Err(error.into()),
        }
    }

    async fn write_sessions(&self, sessions: Vec<SavedSession>) -> Outcome<DataFile> {
        let file = self
            .copier
            .directory
            .run(move |it| it.add(&sessions))
            .await?;
        self.copier.meter.add_bytes(file.bytes);
        Ok(file)
    }
}
