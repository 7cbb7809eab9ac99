//! Remaps MQTT sessions to the new ids of their restored topics, and stores them.

use archive::contents::SavedSession;
use archive::{DataFile, Request, Response};
use backup_records::calls::{call, unexpected};
use backup_records::check::read_sessions;
use model::TopicName;
use mqtt::RestoredTopicIds;
use terminal::exit::{Failure, Outcome};

use super::Run;
use super::topic::RestoredTopic;

/// The size at which the collected sessions are sent in one call.
const CALL_BYTES: usize = 1 << 20;

impl Run {
    /// Restores the MQTT sessions, and returns their number. A partial restore includes only the sessions that read one
    /// of the restored topics.
    pub(super) async fn restore_sessions(
        &self,
        files: &[DataFile],
        topics: &[RestoredTopic<'_>],
        is_whole: bool,
    ) -> Outcome<usize> {
        let restored = restored_topics(topics);
        let mut count = 0;
        for &file in files {
            let sessions = self.directory.run(move |it| read_sessions(it, &file));
            let mut part = Vec::new();
            let mut bytes = 0;
            for (client, mut session) in sessions.await? {
                let read = restored.read_by(&session);
                if is_whole || !read.is_empty() {
                    restored.relocate(&mut session);
                    let encoded = session.encode(client);
                    bytes += encoded.len();
                    count += 1;
                    part.push((SavedSession(encoded.into()), read));
                }

                if bytes >= CALL_BYTES {
                    self.put_sessions(std::mem::take(&mut part)).await?;
                    bytes = 0;
                }
            }

            if !part.is_empty() {
                self.put_sessions(part).await?;
            }
        }
        Ok(count)
    }

    async fn put_sessions(&self, sessions: Vec<(SavedSession, Vec<TopicName>)>) -> Outcome {
        match call(&*self.transport, &Request::PutSessions(sessions)).await? {
            Response::SessionsStored(true) => Ok(()),
            Response::SessionsStored(false) => Err(Failure::refused(
                "a node's memory for MQTT sessions is used up; give the nodes more memory",
            )),
            _ => Err(unexpected()),
        }
    }
}

/// Maps the old topic ids to the new ones. A topic that is restored under another name is left out, because no session
/// reads that name.
fn restored_topics(topics: &[RestoredTopic<'_>]) -> RestoredTopicIds {
    let mut restored = RestoredTopicIds::default();
    for topic in topics {
        let saved = &topic.selected.copied.topic;
        if saved.name == topic.selected.name {
            let first = topic.links.first().map(|id| (saved.name.clone(), *id));
            restored.topics.extend(first);
            let links = topic.new_links();
            (restored.links).extend(links.map(|(old, it)| (old, (it.id, it.ends))));
        }
    }
    restored
}
