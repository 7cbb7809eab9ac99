//! Reads the groups while no transaction commits, and learns which transactions the logs have at that moment.

use std::time::Duration;

use archive::contents::SavedGroup;
use archive::{Request, Response};
use backup_records::calls::{call, unexpected};
use backup_records::log::Cut;
use hark_client::Client;
use model::ErrorCode;
use terminal::exit::{Exit, Failure, Outcome};
use terminal::output::note;
use tokio::time::{Instant, sleep};

use super::groups;

/// Together they cover a failover and the restart of a node, and leave commits most of that time.
const ATTEMPTS: usize = 12;
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// The part of a pause that reading the groups may take.
const GROUPS_TIME_MAX: Duration = Duration::from_secs(2);

/// Returns no cut if the cluster has had no transaction, or runs an earlier release.
pub(super) async fn read_groups(client: &Client) -> Outcome<(Vec<SavedGroup>, Option<Cut>)> {
    let (mut earlier, mut slow_reads) = (None, 0);
    for _ in 0..ATTEMPTS {
        let pause = match call(client, &Request::PauseCommits).await {
            Ok(Response::Paused(pause)) => pause,
            Ok(Response::Done) => return Ok((groups::read(client).await?, None)),
            Err(error) if error.code() == Some(ErrorCode::InvalidRequest) => {
                return Ok((groups::read(client).await?, None));
            }
            Ok(_) => return Err(unexpected()),
            Err(error) => return Err(error.into()),
        };
        if let Some(pause) = pause {
            let (began, is_early) = (Instant::now(), earlier.is_some());
            let groups = match earlier.take() {
                Some(groups) => groups,
                None => groups::read(client).await?,
            };
            slow_reads += usize::from(began.elapsed() > GROUPS_TIME_MAX);
            if let Response::Cut(Some(logs)) = call(client, &Request::Cut(pause)).await? {
                if is_early {
                    note(
                        "hark: warning: reading the groups takes too long to pause transactions for it; after a restore, groups may repeat input whose output the backup has",
                    );
                }
                return Ok((
                    groups,
                    Some(Cut(logs.into_iter().map(|it| (it.log, it)).collect())),
                ));
            }
            earlier = Some(groups).filter(|_| slow_reads > 1);
        }
        sleep(RETRY_INTERVAL).await;
    }
    Err(Failure::new(
        Exit::Busy,
        "a transaction is still committing, or its coordinator does not answer; see `hark transaction list` and `hark status`",
    ))
}
