//! A leader that reaches neither a majority of the voters nor its in-sync follower.

use std::time::Duration;

use broker::PublishError;
use test_broker::{eventually, options};
use tokio::time::Instant;

use super::Replicas;
use crate::fixtures::assert_mentions;

#[tokio::test(start_paused = true)]
async fn a_publish_that_cannot_commit_fails_fast() {
    let cluster = Replicas::new(2, Some(2), options()).await;
    let leader = cluster.leader();
    let other = cluster.other_than(leader);
    cluster.send_retrying(leader, "a").await;
    eventually("both are in sync", || cluster.in_sync().len() == 2).await;
    cluster.hub.move_to_minority(leader);
    cluster.hub.cut(other, true);
    let begun = Instant::now();
    let error = cluster.send(leader, "b").await.unwrap_err();
    assert!(
        matches!(error, PublishError::LeaderUnavailable(_)),
        "{error}"
    );
    assert_mentions(error, "majority");
    assert!(begun.elapsed() < Duration::from_secs(2));
    assert_eq!(cluster.read(leader).await, ["a"]);
    cluster.hub.cut(other, false);
    cluster.hub.return_to_majority(leader);
    cluster.send_retrying(leader, "c").await;
    assert_eq!(cluster.read(leader).await, ["a", "c"]);
}
