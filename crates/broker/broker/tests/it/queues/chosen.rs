//! An operator redrives or discards single messages.

use broker::{Broker, Disposal, QueueSettingsChange};
use model::PartitionIndex;

use super::failed::{REJECT, failed, with_failed_topic};
use super::{ack, answer, create, send, take, until_queue};
use crate::calls::Calls as _;
use crate::fixtures::{assert_code, offset, topic};
use crate::node::{Engine, Node};

async fn dispose(broker: &Broker, disposal: Disposal, offsets: &[u64]) -> u64 {
    let messages = offsets.iter().map(|it| (PartitionIndex(0), offset(*it)));
    let done = broker.dispose("q", disposal, messages.collect()).await;
    done.unwrap().count
}

#[tokio::test(start_paused = true)]
async fn only_the_chosen_failed_messages_are_redriven_or_discarded() {
    for settings in [QueueSettingsChange::default(), with_failed_topic()] {
        let copies = if settings.failed_topic.is_some() {
            4
        } else {
            0
        };
        let (node, _) = Node::with_topic(Engine::Log, 1).await;
        create(&node.broker, settings).await;
        send(&node.broker, &["a", "b", "c", "d"]).await;
        for job in take(&node.broker, ["a", "b", "c", "d"]).await {
            answer(&node.broker, &job, REJECT).await.unwrap();
        }
        until_queue(&node.broker, |it| it.totals.in_failed_topic == copies).await;

        assert_eq!(dispose(&node.broker, Disposal::Redrive, &[2, 99]).await, 1);
        assert_eq!(dispose(&node.broker, Disposal::Discard, &[1]).await, 1);
        let node = node.reopen(Engine::Log).await;
        let [redriven] = take(&node.broker, ["c"]).await;
        assert_eq!(redriven.attempt, 1);
        ack(&node.broker, &redriven).await;
        assert_eq!(dispose(&node.broker, Disposal::Redrive, &[1, 2]).await, 0);
        assert_eq!(failed(&node.broker).await.len(), 2);
        assert_eq!(node.redrive("q", None).await.unwrap().count, 2);
        take(&node.broker, ["a", "d"]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_blocked_message_can_be_discarded_but_not_a_leased_one() {
    let (node, _) = Node::with_topic(Engine::Log, 1).await;
    send(&node.broker, &["a1", "a2", "a3"]).await;
    let [a1] = take(&node.broker, ["a1"]).await;
    assert_eq!(dispose(&node.broker, Disposal::Discard, &[0, 1]).await, 1);
    ack(&node.broker, &a1).await;
    take(&node.broker, ["a3"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_failed_topic_cannot_be_compacted() {
    let (node, _) = Node::with_topic(Engine::Log, 1).await;
    create(&node.broker, with_failed_topic()).await;
    send(&node.broker, &["a"]).await;
    let [job] = take(&node.broker, ["a"]).await;
    answer(&node.broker, &job, REJECT).await.unwrap();
    until_queue(&node.broker, |it| it.totals.in_failed_topic == 1).await;
    let dead = topic("dead");
    assert_code!(node.set_compaction(&dead, true).await, "invalid_setting");
}
