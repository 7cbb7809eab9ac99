//! Copies one topic. A partition without a leader is copied from another replica. Failing that, the backup keeps the
//! partition's records from the last run.

use archive::contents::SavedLog;
use archive::{CopiedLog, CopiedTopic, Request, Response, TopicState};
use backup_records::calls::unexpected;
use backup_records::log::{self, CopyError, LogPlan, TransactionCutoff};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use model::{ErrorCode, TopicName};
use sorted::{SortedMap, SortedSet};
use terminal::text::joined;

use super::{AT_ONCE, Run};

/// The maximum number of partitions that are listed in the description of a problem.
const NAMED_MAX: usize = 10;
const NO_LEADER: &str = "no leader answers, so the backup may lack the latest messages";

impl Run {
    pub(super) async fn copy_topic(
        &self,
        name: &TopicName,
        cut: Option<&TransactionCutoff>,
    ) -> Result<CopiedTopic, CopyError> {
        // The delayed messages are copied before the end offsets are read. So a message that is delivered in the
        // meantime is either in this list, or among the records before the end offsets.
        let mut delayed = self.copy_delayed(name).await?;
        let state = self.describe(name, cut.is_some()).await?;
        let TopicState { mut topic, at, .. } = state;
        self.unreachable.borrow_mut().extend(state.unreachable);
        self.deletions
            .borrow_mut()
            .extend(topic.id().zip(state.deleted_at));
        let earlier = self.previous_topic(topic.id());
        self.keep_unlisted(earlier, &mut delayed).await?;

        let plans = log::plans(&topic, at, cut);
        let unavailable = SortedSet::from_iter(state.unavailable);
        let earlier_logs = logs_of(earlier);
        // Each result is a pair of options: the new copy of the log, and the reason why the log was not copied to its
        // end.
        let copies = stream::iter(&plans).map(async |plan: &LogPlan| {
            let leaderless = unavailable.contains(&plan.id());
            let leaderless = leaderless.then(|| NO_LEADER.to_owned());
            let saved_end = earlier_logs.get(&plan.id()).map(|(_, it)| it.end);
            if leaderless.is_some() && plan.end() <= saved_end.unwrap_or_default() {
                return Ok((None, leaderless));
            }
            match self.copier.copy_log(plan).await {
                Err(CopyError::Unavailable(why)) => Ok((None, Some(why.message))),
                copied => copied.map(|it| (Some(it), leaderless)),
            }
        });
        let copies: Vec<_> = copies.buffered(AT_ONCE).try_collect().await?;

        let mut failed = SortedMap::<String, Vec<_>>::new();
        let extents = topic.links.iter_mut().flat_map(|it| &mut it.logs);
        let mut logs = Vec::with_capacity(plans.len());
        for ((plan, (copy, why)), extent) in plans.iter().zip(copies).zip(extents) {
            if let Some(why) = why {
                failed.entry(why).or_default().push(plan.id().index);
            }
            let (log, copied_extent) = copy.unwrap_or_else(|| {
                let earlier = earlier_logs.get(&plan.id());
                let earlier = earlier.map(|(log, extent)| ((*log).clone(), (*extent).clone()));
                earlier.unwrap_or_else(|| (plan.nothing_copied(), SavedLog::default()))
            });
            *extent = copied_extent;
            logs.push(log);
        }
        for (why, indexes) in &failed {
            let more = if indexes.len() > NAMED_MAX {
                ", …"
            } else {
                ""
            };
            let indexes = joined(indexes.iter().take(NAMED_MAX), ", ");
            self.copier.report(format!(
                "could not copy all of topic '{name}', partition {indexes}{more}: {why}"
            ));
        }
        Ok(CopiedTopic {
            topic,
            copied: earlier
                .filter(|_| !failed.is_empty())
                .map_or(at, |it| it.copied),
            is_deleted: false,
            logs,
            groups: Vec::new(),
            delayed: delayed.files,
        })
    }

    /// Describes a topic. If partitions have no leader, retries for up to `--retry-for`, and then accepts a description
    /// that marks them as unavailable.
    ///
    /// With `is_past_open`, the end offsets include the records of open transactions.
    async fn describe(
        &self,
        name: &TopicName,
        is_past_open: bool,
    ) -> Result<TopicState, CopyError> {
        let client = &self.copier.client;
        let request = |skips_unavailable| Request::DescribeState {
            topic: name.clone(),
            is_past_open,
            skips_unavailable,
        };

        let response = match client.call(&request(false)).await {
            // A node of release 0.3.0 does not know `DescribeState`, so fall back to the older requests.
            Err(error) if error.code() == Some(ErrorCode::InvalidRequest) => {
                if is_past_open {
                    client.call(&Request::DescribePastOpen(name.clone())).await
                } else {
                    client.call(&Request::DescribeTopic(name.clone())).await
                }
            }
            Err(error) if error.is_transient() => client.call(&request(true)).await,
            response => response,
        };

        match response? {
            Response::TopicState(state) => Ok(*state),
            Response::Topic {
                topic,
                at,
                unreachable,
            } => Ok(TopicState {
                topic: *topic,
                at,
                unreachable,
                unavailable: Vec::new(),
                deleted_at: None,
            }),
            _ => Err(unexpected().into()),
        }
    }
}

/// Returns the backup files and the offset range of each log of a topic.
pub(super) fn logs_of(
    topic: Option<&CopiedTopic>,
) -> SortedMap<model::PartitionId, (&CopiedLog, &SavedLog)> {
    let logs = topic
        .into_iter()
        .flat_map(|it| it.logs.iter().zip(it.topic.logs()));
    logs.map(|(log, (id, extent))| (id, (log, extent)))
        .collect()
}
