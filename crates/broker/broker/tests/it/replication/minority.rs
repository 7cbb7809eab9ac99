//! A leader that reaches neither a majority of the voters nor its in-sync follower.

use std::time::Duration;

use broker::PublishError;
use test_broker::{eventually, options};
use tokio::time::Instant;

use super::Replicas;
use crate::fixtures::assert_mentions;

#[tokio::test(start_paused = true)]
async fn a_publish_that_cannot_commit_fails_fast() {
    check_refusal(3, "needs a majority of the voters").await;
}

#[tokio::test(start_paused = true)]
async fn a_pair_without_its_voter_names_the_remedies() {
    check_refusal(2, "add a third one, or put the topic in gossip mode").await;
}

async fn check_refusal(nodes: u16, cause: &str) {
    let cluster = Replicas::new(nodes, Some(2), options()).await;
    let leader = cluster.leader();
    cluster.send_retrying(leader, "a").await;
    eventually("both are in sync", || cluster.in_sync().len() == 2).await;
    let mut in_sync = cluster.in_sync().into_iter();
    let other = in_sync.find(|it| *it != leader).unwrap();

    cluster.hub.move_to_minority(leader);
    cluster.hub.cut(other, true);
    let begun = Instant::now();
    let error = cluster.send(leader, "b").await.unwrap_err();
    assert!(
        matches!(error, PublishError::LeaderUnavailable(_)),
        "{error}"
    );
    assert_mentions(error, cause);
    assert!(begun.elapsed() < Duration::from_secs(2));
    assert_eq!(cluster.read(leader).await, ["a"]);

    cluster.hub.cut(other, false);
    cluster.hub.return_to_majority(leader);
    cluster.send_retrying(leader, "c").await;
    assert_eq!(cluster.read(leader).await, ["a", "c"]);
}
