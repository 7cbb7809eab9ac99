//! Takes a consistent *cut*, so that a backup has each transaction completely or not at all.
//!
//! It pauses transaction commits, reads the groups, and records the end offset and the open transactions of each log.

use std::time::Duration;

use archive::contents::SavedGroup;
use archive::{Request, Response};
use backup_records::calls::unexpected;
use backup_records::log::{CopyError, TransactionCutoff};
use model::ErrorCode;
use terminal::exit::{Failure, Outcome};
use tokio::time::{Instant, sleep};

use super::Run;

/// The number of attempts to take a cut. Spaced by `RETRY_INTERVAL`, the attempts last longer than a failover and the
/// restart of a node. Commits are not paused for most of that time.
const ATTEMPTS: usize = 12;
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// The time above which a read of the groups counts as slow. After two slow reads, the next attempt reuses the groups
/// that were already read, so that it can finish before the pause of commits expires.
const GROUPS_TIME_MAX: Duration = Duration::from_secs(2);

impl Run {
    /// Reads the groups and the cut. There is no cut if the cluster has never had a transaction or cannot pause
    /// commits, or if all attempts fail. Only failed attempts are reported as a problem.
    pub(super) async fn read_groups_at_cut(
        &self,
    ) -> Outcome<(Vec<SavedGroup>, Option<TransactionCutoff>)> {
        let part = "the transactions at one moment, so the backup may have parts of some";
        match self.unless_unavailable(part, self.cut().await)?.flatten() {
            Some((groups, cut)) => Ok((groups, Some(cut))),
            None => Ok((self.read_groups().await?, None)),
        }
    }

    async fn cut(&self) -> Result<Option<(Vec<SavedGroup>, TransactionCutoff)>, CopyError> {
        let client = &self.copier.client;
        let mut earlier = None;
        let mut slow_reads = 0;
        for _ in 0..ATTEMPTS {
            let pause = match client.call(&Request::PauseCommits).await {
                Ok(Response::Paused(pause)) => pause,
                Ok(Response::Done) => return Ok(None),
                Err(error) if error.code() == Some(ErrorCode::InvalidRequest) => return Ok(None),
                Ok(_) => return Err(unexpected().into()),
                Err(error) => return Err(error.into()),
            };

            if let Some(pause) = pause {
                let began = Instant::now();
                let is_early = earlier.is_some();
                let groups = match earlier.take() {
                    Some(groups) => groups,
                    None => self.read_groups().await?,
                };
                slow_reads += usize::from(began.elapsed() > GROUPS_TIME_MAX);

                if let Response::Cut(Some(logs)) = client.call(&Request::Cut(pause)).await? {
                    if is_early {
                        self.copier.report(
                            "reading the groups takes too long to pause transactions for it; after a restore, groups may repeat input whose output the backup has",
                        );
                    }
                    let cut = TransactionCutoff(logs.into_iter().map(|it| (it.log, it)).collect());
                    return Ok(Some((groups, cut)));
                }
                earlier = (slow_reads > 1).then_some(groups);
            }
            sleep(RETRY_INTERVAL).await;
        }

        Err(CopyError::Unavailable(Failure::failed(
            "a transaction is still committing, or its coordinator does not answer; see `hark transaction list` and `hark status`",
        )))
    }
}
