//! Creates one topic, and fills it with its records and delayed messages. The topic stays hidden from clients until the
//! whole restore finishes.
//!
//! A topic and its predecessors, which hold its records from before a change of mode or partitions, are called *links*.
//! Each link is restored under a new id.

use archive::contents::{DelayedMessage, SavedLog};
use archive::{AppendLogRequest, CopiedLog, Request, Response};
use backup_records::calls::{call, parts, unexpected};
use backup_records::check::Delivered;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use model::{Mode, Offset, PartitionId, TopicId};
use terminal::exit::{Failure, FailureContext as _, Outcome};
use terminal::output::note;
use wire::Batch;

use super::select::SelectedTopic;
use super::{AT_ONCE, Run};

pub(super) struct RestoredTopic<'a> {
    pub(super) selected: &'a SelectedTopic<'a>,
    /// The new id of each saved link, oldest first. For a gossip topic one more id follows: that of the empty link that
    /// accepts new records.
    pub(super) links: Vec<TopicId>,
    /// The id of the last link, which is the one that the topic's name refers to.
    pub(super) current: TopicId,
    pub(super) delayed: usize,
}

pub(super) struct NewLink {
    pub(super) id: TopicId,
    pub(super) mode: Mode,
    pub(super) ends: Vec<Offset>,
}

impl RestoredTopic<'_> {
    /// Returns each restored link, with the id that it has in the backup.
    pub(super) fn new_links(&self) -> impl Iterator<Item = (TopicId, NewLink)> {
        let saved = self.selected.copied.topic.links.iter();
        saved.zip(&self.links).map(|(link, &id)| {
            let mode = link.mode;
            let ends = link.logs.iter().map(|it| it.end).collect();
            (link.id, NewLink { id, mode, ends })
        })
    }
}

impl Run {
    pub(super) async fn restore_topic<'a>(
        &self,
        selected: &'a SelectedTopic<'a>,
        links: Vec<TopicId>,
        delivered: &Delivered,
    ) -> Outcome<RestoredTopic<'a>> {
        let saved = &selected.copied.topic;
        let current = *links.last().ok_or_else(unexpected)?;

        let new_ids = saved
            .links
            .iter()
            .zip(&links)
            .flat_map(|(link, id)| link.logs.iter().map(move |log| (*id, log)));
        let logs =
            stream::iter(new_ids.zip(&selected.copied.logs)).map(|((topic, log), copied)| {
                let id = PartitionId {
                    topic,
                    index: copied.id.index,
                };
                Box::pin(self.restore_log(id, log, copied, selected.is_resumed))
            });
        logs.buffer_unordered(AT_ONCE).try_collect::<()>().await?;

        let mut delayed = 0;
        for file in selected.copied.delayed.iter().copied() {
            let mut messages: Vec<DelayedMessage> =
                self.directory.run(move |it| it.read(&file)).await?;
            messages.retain(|it| !delivered.contains(&it.id));
            delayed += messages.len();
            call(
                &*self.transport,
                &Request::PutDelayed {
                    topic: current,
                    messages,
                },
            )
            .await?;
            self.meter.add_bytes(file.bytes);
        }

        self.meter.finish_topic();
        Ok(RestoredTopic {
            selected,
            links,
            current,
            delayed,
        })
    }

    /// Creates the hidden topic, which reserves its name, and returns the ids of its links.
    pub(super) async fn begin(&self, selected: &SelectedTopic<'_>) -> Outcome<Vec<TopicId>> {
        let mut topic = Box::new(selected.copied.topic.clone());
        if topic.name != selected.name {
            // A renamed topic drops its claim to MQTT topic names, because the original topic may claim the same names.
            (topic.properties).retain(|(name, _)| name != catalog::MQTT_CLAIM_PROPERTY);
        }
        topic.name = selected.name.clone();

        let saved = topic.replication;
        let backup = self.backup.clone();
        let Response::Begun { links, replication } =
            call(&*self.transport, &Request::BeginTopic { topic, backup }).await?
        else {
            return Err(unexpected());
        };

        let settings = [
            ("replication factor", saved.copies, replication.copies),
            ("min-isr", saved.in_sync_min, replication.in_sync_min),
        ];
        for (setting, before, after) in settings {
            if let Some((before, after)) =
                before.zip(after).filter(|(before, after)| after < before)
            {
                note(&format!(
                    "hark: the {setting} of '{}' is {after} instead of {before}, because the cluster has fewer nodes",
                    selected.name
                ));
            }
        }
        Ok(links)
    }

    async fn restore_log(
        &self,
        id: PartitionId,
        log: &SavedLog,
        copied: &CopiedLog,
        is_resumed: bool,
    ) -> Outcome {
        if log.end == Offset::ZERO {
            return Ok(());
        }

        let _turn = self
            .logs_at_once
            .acquire()
            .await
            .while_doing("restore a log")?;
        let append = |from, batches, until| {
            self.append(AppendLogRequest {
                log: id,
                from,
                batches,
                until,
                start: log.start,
            })
        };

        // An empty append returns the end offset that the interrupted restore has reached.
        let mut end = Offset::ZERO;
        if is_resumed {
            end = append(end, Vec::new(), end).await?;
        }

        for chunk in &copied.chunks {
            if chunk.end > end {
                let file = chunk.file;
                let batches = self.directory.run(move |it| it.read_batches(&file)).await?;
                for part in parts(batches) {
                    end = append(end, part, Offset::ZERO).await?;
                }
            }
            self.meter.add_bytes(chunk.file.bytes);
        }

        if end < log.end {
            append(end, Vec::new(), log.end).await?;
        }
        Ok(())
    }

    /// Appends batches to a log, and returns its new end. Fails if the log has lost records that were appended earlier.
    async fn append(&self, append: AppendLogRequest) -> Outcome<Offset> {
        let last = append.batches.last().map(Batch::next_offset);
        let index = append.log.index;
        let expected = append.from.max(append.until).max(last.unwrap_or_default());
        match call(&*self.transport, &Request::Append(append)).await? {
            Response::Appended(end) if end >= expected => Ok(end),
            Response::Appended(end) => Err(Failure::failed(format!(
                "partition {index} has lost its records from offset {end} on"
            ))),
            _ => Err(unexpected()),
        }
    }
}
