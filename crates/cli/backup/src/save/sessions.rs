//! Copies the MQTT sessions. Each run copies all of them.

use archive::contents::SavedSession;
use archive::{DataFile, Request, Response};
use backup_records::FILE_BYTES;
use backup_records::calls::{call, unexpected};
use model::{ErrorCode, PartitionIndex};
use mqtt::coordinator::COORDINATORS;
use terminal::exit::Outcome;

use super::Run;

impl Run {
    pub(super) async fn copy_sessions(&self) -> Outcome<Vec<DataFile>> {
        let (mut files, mut pending, mut bytes) = (Vec::new(), Vec::new(), 0);
        for partition in (0..COORDINATORS).map(PartitionIndex) {
            let mut after = None;
            loop {
                let (sessions, next) = self.read_sessions(partition, after).await?;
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
        if !pending.is_empty() {
            files.push(self.write_sessions(pending).await?);
        }
        Ok(files)
    }

    async fn read_sessions(
        &self,
        partition: PartitionIndex,
        after: Option<String>,
    ) -> Outcome<(Vec<SavedSession>, Option<String>)> {
        match call(
            &self.copier.client,
            &Request::ReadSessions { partition, after },
        )
        .await
        {
            Ok(Response::Sessions { sessions, next }) => Ok((sessions, next)),
            // An earlier release, which has no MQTT.
            Err(error) if error.code() == Some(ErrorCode::InvalidRequest) => Ok((Vec::new(), None)),
            Ok(_) => Err(unexpected()),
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
