//! Consumer group clients: members that read, and a client that only commits offsets.

use std::time::Duration;

use broker::{CursorCommit, GroupDescription, GroupPollRequest, ReadStart};
use model::{Offset, PartitionIndex};
use wire::cursor::Cursor;

use super::check::{C3, C4};
use super::publishers::Topic;
use super::world::World;
use crate::check::{Violation, ensure};

/// The group whose members read.
const READING: &str = "reading";
/// The group without members.
const COMMITTING: &str = "committing";

impl World {
    /// Commits increasing offsets, each only after the previous commit is visible. A deposed coordinator may briefly
    /// report an older offset. A lost commit stalls this loop and is detected by [`Self::check_commits`].
    pub(super) async fn commit(self, topic: Topic) {
        loop {
            self.think(300).await;
            let group = self.describe(COMMITTING).await;
            let found = group.map(|group| self.c3_the_last_commit_is_there(&group));
            let is_first = self.lock().history.commit_acknowledged == 0;
            if !is_first && !matches!(found, Some(Ok(()))) {
                continue;
            }
            let Some((_, life, broker)) = self.any_broker() else {
                continue;
            };
            let tried = {
                let mut state = self.lock();
                state.history.commit_tried += 1;
                let tried = state.history.commit_tried;
                state.history.commits_open.insert(tried);
                tried
            };
            let at = Offset::new(tried).unwrap_or_default();
            let commit = CursorCommit {
                group: COMMITTING.to_owned(),
                consumer: None,
                cursor: Cursor::new(topic.id, [(PartitionIndex(0), at)]),
            };
            if let Some(Ok(())) = life.request(broker.commit(commit)).await {
                let mut state = self.lock();
                state.history.commit_acknowledged = tried;
                state.history.commits_open.remove(&tried);
                state.report.commits += 1;
            }
        }
    }

    /// Runs one group member. Each poll commits the records of the previous poll.
    pub(super) async fn read_as_member(self, topic: Topic, number: u32) {
        let mut done = None;
        loop {
            self.think(100).await;
            let poll = GroupPollRequest {
                group: READING.to_owned(),
                consumer: format!("member-{number}"),
                topic: topic.name.clone(),
                done: done.clone(),
                start: ReadStart::Earliest,
                auto_commit: false,
                max_records: 50,
                wait: Duration::from_millis(300),
                session_timeout: Duration::from_secs(10),
            };
            let Some((machine, life, broker)) = self.any_broker() else {
                continue;
            };
            match life.request(broker.group_poll(poll, None)).await {
                Some(Ok(answer)) => {
                    let mut state = self.lock();
                    for record in &answer.polled.records {
                        let known = state.history.of(topic.partition(record.partition));
                        known.delivered.insert(record.offset);
                    }
                    done = Some(answer.polled.cursor);
                }
                Some(Err(error)) => {
                    let text = format_args!("member {number} through {machine}: {error}");
                    self.note(text);
                    // The member may have been removed from the group, so resume from the committed offsets.
                    done = None;
                }
                None => {}
            }
        }
    }

    async fn describe(&self, group: &str) -> Option<GroupDescription> {
        let (_, life, broker) = self.any_broker()?;
        life.request(broker.group(group)).await?.ok()
    }

    /// Checks that the last commit survived. Call after stopping the clients.
    pub(super) async fn check_commits(&self) -> Result<(), Violation> {
        if self.lock().history.commit_acknowledged == 0 {
            return Ok(());
        }
        let group = self.describe_with_retries(COMMITTING).await?;
        self.c3_the_last_commit_is_there(&group)
    }

    /// Checks that the group shows either the last acknowledged commit or a commit with unknown outcome.
    fn c3_the_last_commit_is_there(&self, group: &GroupDescription) -> Result<(), Violation> {
        let found = group.commits.first();
        let found = found.map_or(0, |commit| commit.offset.get());
        let history = &self.lock().history;
        let acknowledged = history.commit_acknowledged;
        let is_there = found == acknowledged || history.commits_open.contains(&found);
        ensure(is_there, C3, || {
            format!("{acknowledged} was committed, and {found} is there")
        })
    }

    async fn describe_with_retries(&self, name: &str) -> Result<GroupDescription, Violation> {
        let mut tries = 0;
        loop {
            self.pass(Duration::from_millis(200)).await?;
            if let Some(group) = self.describe(name).await {
                return Ok(group);
            }
            tries += 1;
            ensure(tries < 100, C3, || format!("the group '{name}' is gone"))?;
        }
    }

    /// Checks C4: every batch below the group's committed offsets was delivered to a member.
    pub(super) async fn check_deliveries(&self, topic: &Topic) -> Result<(), Violation> {
        let group = self.describe_with_retries(READING).await?;
        let mut state = self.lock();
        for commit in &group.commits {
            let index = commit.partition;
            let committed = commit.offset;
            let known = state.history.of(topic.partition(index));
            let passed = known
                .committed
                .range(known.deleted..committed.max(known.deleted));
            let missed = passed
                .map(|(base, _)| base)
                .find(|base| !known.delivered.contains(base));
            ensure(missed.is_none(), C4, || {
                format!(
                    "partition {index} is committed to {committed}; no member received {missed:?}"
                )
            })?;
        }
        Ok(())
    }
}
