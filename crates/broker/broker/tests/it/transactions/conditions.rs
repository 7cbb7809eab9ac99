//! Lookups and conditional publishes behind an open transaction.

use broker::Condition;
use tokio::time::sleep;

use super::*;
use crate::conditions::{look_up, set, set_if, value_of};
use crate::fixtures::{assert_code, assert_mentions, keyed};

#[tokio::test(start_paused = true)]
async fn a_lookup_names_the_open_transaction_that_hides_an_acknowledged_record() {
    let (_hub, nodes, name) = leader_and_other().await;
    let mut producer = Producer::new(&nodes[0], "id").await;
    set(&nodes[0], &name, "old").await;
    producer.send(&name, "open").await;
    set(&nodes[0], &name, "new").await;
    for node in &nodes {
        let found = look_up(node, &name).await;
        assert_mentions(&found.unavailable[0].reason, "open transaction");
    }

    producer.end(Abort).await;
    assert_eq!(value_of(&nodes[1], &name).await.unwrap(), "new");
}

#[tokio::test(start_paused = true)]
async fn a_condition_waits_for_the_outcome_of_a_transaction() {
    for outcome in [Commit, Abort] {
        let (_hub, nodes, name) = leader_and_other().await;
        let mut producer = Producer::new(&nodes[0], "id").await;
        producer.send_records(&name, &[keyed("k", "open")]).await;

        let ending = async {
            sleep(Duration::from_secs(2)).await;
            producer.end(outcome).await;
        };
        let (sent, ()) = tokio::join!(set_if(&nodes[1], &name, Condition::Absent, "new"), ending);
        match outcome {
            Commit => assert_code!(sent, "condition_failed"),
            Abort => assert!(sent.is_ok(), "{sent:?}"),
        }
    }
}
