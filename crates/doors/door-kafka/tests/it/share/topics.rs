//! A share group while its topic grows, loses records, or is deleted.

use broker::ChangeMode;
use kafka_protocol::ResponseError::UnknownTopicId;
use kafka_protocol::messages::share_fetch_request::ForgottenTopic;
use model::{Offset, PartitionIndex, TopicName};

use super::admin::starts;
use super::{ACCEPT, Member, RELEASE, assigned, beat, deliveries, failure, queue};
use crate::server::Server;

fn name() -> TopicName {
    "t".parse().unwrap()
}

#[tokio::test(start_paused = true)]
async fn an_added_partition_is_read_from_its_start() {
    let (server, _) = Server::with_topic(1).await;
    let mut member = Member::join(&server, "a").await;
    server
        .door
        .client()
        .add_partitions(&name(), 2, &[], ChangeMode::Apply)
        .await
        .unwrap();
    server.publish(1, 2).await;
    let grown = member.connection.call(1, &beat("a", 1, None)).await;
    assert_eq!(assigned(&grown), Some(vec![2]));
    member.partitions = vec![0, 1];
    assert_eq!(member.drain().await, [(1, 0), (1, 1)]);
}

#[tokio::test(start_paused = true)]
async fn deleted_records_can_be_accepted_and_do_not_come_again() {
    let (server, _) = Server::with_topic(1).await;
    let mut member = Member::join(&server, "a").await;
    server.publish(0, 3).await;
    assert_eq!(member.fetch(2).await.len(), 2);
    let client = server.door.client();
    let start = Offset::new(2).unwrap();
    client
        .delete_records(&name(), PartitionIndex(0), start)
        .await
        .unwrap();
    assert_eq!(
        member.acknowledge(&[(0, 0, 1, &[ACCEPT, RELEASE])]).await,
        None
    );
    assert_eq!(member.drain().await, [(0, 2)]);
    assert_eq!(starts(&server).await, Ok(vec![3]));
    assert_eq!(queue(&server).await.totals.lost, 1);
}

#[tokio::test(start_paused = true)]
async fn a_member_continues_at_the_start_of_a_recreated_topic() {
    let (server, _) = Server::with_topic(1).await;
    let mut member = Member::join(&server, "a").await;
    server.publish(0, 2).await;
    assert_eq!(member.fetch(1).await, [(0, 0, 1)]);
    server.door.client().delete_topic(&name()).await.unwrap();
    let response = member.call(1, &[(0, 0, 0, &[ACCEPT])]).await;
    let row = &response.responses[0].partitions[0];
    assert_eq!(
        [row.error_code, row.acknowledge_error_code].map(failure),
        [Some(UnknownTopicId); 2]
    );
    assert_eq!(starts(&server).await, Ok(Vec::new()));

    server.create_topic("t", 1).await;
    server.publish(0, 1).await;
    let changed = member.connection.call(1, &beat("a", 1, None)).await;
    let old = std::mem::replace(
        &mut member.topic,
        changed.assignment.unwrap().topic_partitions[0].topic_id,
    );
    let forgotten = ForgottenTopic::default()
        .with_topic_id(old)
        .with_partitions(vec![0]);
    let request = member
        .request(9, &[])
        .with_forgotten_topics_data(vec![forgotten]);
    let response = member.connection.call(1, &request).await;
    assert_eq!(
        (deliveries(&response), response.responses.len()),
        (vec![(0, 0, 1)], 1)
    );
    assert_eq!(member.acknowledge(&[(0, 0, 0, &[ACCEPT])]).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_forgotten_partition_and_a_closing_fetch_acknowledge_but_acquire_nothing() {
    let (server, _) = Server::with_topic(1).await;
    let mut member = Member::join(&server, "a").await;
    server.publish(0, 4).await;
    assert_eq!(member.fetch(3).await.len(), 3);
    let forgotten = ForgottenTopic::default()
        .with_topic_id(member.topic)
        .with_partitions(vec![0]);
    let forgetting = member
        .request(9, &[(0, 0, 0, &[ACCEPT])])
        .with_forgotten_topics_data(vec![forgotten]);
    let closing = member
        .request(9, &[(0, 1, 1, &[ACCEPT])])
        .with_share_session_epoch(-1);
    for request in [forgetting, closing] {
        let response = member.connection.call(1, &request).await;
        assert_eq!(
            response.responses[0].partitions[0].acknowledge_error_code,
            0
        );
        assert_eq!(deliveries(&response), []);
    }
    assert_eq!(
        Member::join(&server, "b").await.fetch(9).await,
        [(0, 2, 2), (0, 3, 1)]
    );
}
