//! Publishes that wait for followers while their topic is deleted.

use std::time::Duration;

use futures_util::future::join;
use test_broker::options;
use tokio::time::{Instant, sleep};

use super::Replicas;
use crate::fixtures::assert_code;

#[tokio::test(start_paused = true)]
async fn a_waiting_publish_learns_of_the_deletion_at_once() {
    for is_forwarded in [false, true] {
        let cluster = Replicas::new(3, Some(3), options()).await;
        let leader = cluster.leader();
        let mut followers = cluster.nodes.iter().filter(|it| it.id != leader);
        let silent = followers.next().unwrap().id;
        let other = followers.next().unwrap().id;
        let through = if is_forwarded { other } else { leader };
        cluster.send(through, "first").await.unwrap();
        cluster.hub.pause(silent);

        let began = Instant::now();
        let publishing = async { (cluster.send(through, "waits").await, began.elapsed()) };
        let deleting = async {
            sleep(Duration::from_millis(50)).await;
            cluster.node(leader).delete_topic(&cluster.name).await
        };
        let ((published, waited), deleted) = join(publishing, deleting).await;

        deleted.unwrap();
        assert_code!(published, "unknown_topic");
        assert!(waited < Duration::from_millis(400), "{waited:?}");
    }
}
