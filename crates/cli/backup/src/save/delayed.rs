//! Copies the delayed messages of a topic. Each run copies all of them, because any may have been delivered or cancelled.

use archive::contents::DelayedMessage;
use archive::{CopiedTopic, DataFile, Request, Response};
use backup_records::FILE_BYTES;
use backup_records::calls::unexpected;
use model::TopicName;
use sorted::SortedSet;

use super::{CopyError, Run};

#[derive(Default)]
pub(super) struct CopiedDelayedMessages {
    pub(super) files: Vec<DataFile>,
    ids: SortedSet<String>,
    /// True if a node that may hold more delayed messages did not answer.
    is_incomplete: bool,
}

impl Run {
    pub(super) async fn copy_delayed(
        &self,
        topic: &TopicName,
    ) -> Result<CopiedDelayedMessages, CopyError> {
        let mut copied = CopiedDelayedMessages::default();
        let mut after = None;
        let mut pending = Vec::<DelayedMessage>::new();
        let mut bytes = 0;
        loop {
            let request = Request::ReadDelayed {
                topic: topic.clone(),
                after,
            };
            let response = self.copier.client.call(&request).await.map_err(Into::into);
            let part = format_args!("the delayed messages of '{topic}'");
            let (messages, next, is_incomplete) = match self.unless_unavailable(part, response)? {
                Some(Response::Delayed {
                    messages,
                    next,
                    is_incomplete,
                }) => (messages, next, is_incomplete),
                Some(_) => return Err(unexpected().into()),
                None => (Vec::new(), None, true),
            };

            copied.is_incomplete |= is_incomplete;
            copied.ids.extend(messages.iter().map(|it| it.id.clone()));
            bytes += messages
                .iter()
                .map(|it| it.record.size() + it.id.len())
                .sum::<usize>();
            pending.extend(messages);

            if bytes >= FILE_BYTES || next.is_none() {
                self.write_delayed(std::mem::take(&mut pending), &mut copied)
                    .await?;
                bytes = 0;
            }

            match next {
                Some(_) => after = next,
                None => return Ok(copied),
            }
        }
    }

    /// If some node did not respond, keeps the delayed messages from the last run that no node has listed in this run.
    /// The unresponsive node may hold their only copy.
    pub(super) async fn keep_unlisted(
        &self,
        earlier: Option<&CopiedTopic>,
        copied: &mut CopiedDelayedMessages,
    ) -> Result<(), CopyError> {
        let earlier = earlier.filter(|_| copied.is_incomplete);
        for file in earlier.map(|it| it.delayed.clone()).unwrap_or_default() {
            let mut messages: Vec<DelayedMessage> =
                self.copier.directory.run(move |it| it.read(&file)).await?;
            messages.retain(|it| !copied.ids.contains(&it.id));
            self.write_delayed(messages, copied).await?;
        }
        Ok(())
    }

    async fn write_delayed(
        &self,
        messages: Vec<DelayedMessage>,
        copied: &mut CopiedDelayedMessages,
    ) -> Result<(), CopyError> {
        if !messages.is_empty() {
            let file = self
                .copier
                .directory
                .run(move |it| it.add(&messages))
                .await?;
            self.copier.meter.add_bytes(file.bytes);
            copied.files.push(file);
        }
        Ok(())
    }
}
