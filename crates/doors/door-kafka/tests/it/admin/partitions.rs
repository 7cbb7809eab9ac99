//! DescribeTopicPartitions, ElectLeaders and ListPartitionReassignments.

use kafka_protocol::ResponseError::*;
use kafka_protocol::messages::describe_topic_partitions_request::Cursor;
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::{
    DescribeTopicPartitionsRequest, ElectLeadersRequest, ListPartitionReassignmentsRequest,
};

use super::failure;
use crate::server::{Server, topic};

#[tokio::test(start_paused = true)]
async fn the_pages_of_a_description_have_each_partition_once() {
    let (server, mut connection) = Server::with_topic(3).await;
    server.create_topic("__debezium-heartbeat.shop", 2).await;
    let mut request = DescribeTopicPartitionsRequest::default().with_response_partition_limit(2);
    let mut pages = Vec::new();
    loop {
        let response = connection.call(0, &request).await;
        let topics = response.topics.iter();
        let partitions = topics.flat_map(|topic| {
            let name = topic.name.as_ref().unwrap().as_str();
            topic
                .partitions
                .iter()
                .map(move |it| format!("{name:.4}/{}", it.partition_index))
        });
        pages.push(Vec::from_iter(partitions).join(" "));
        let Some(next) = response.next_cursor else {
            break;
        };
        request.cursor = Some(
            Cursor::default()
                .with_topic_name(next.topic_name)
                .with_partition_index(next.partition_index),
        );
    }
    assert_eq!(pages, ["__de/0 __de/1", "t/0 t/1", "t/2"]);
}

#[tokio::test(start_paused = true)]
async fn a_settled_topic_needs_no_election_and_has_no_reassignment() {
    let (_server, mut connection) = Server::with_topic(1).await;
    let named = |name| {
        TopicPartitions::default()
            .with_topic(topic(name))
            .with_partitions(vec![0, 1])
    };
    let request =
        ElectLeadersRequest::default().with_topic_partitions(Some(vec![named("t"), named("none")]));
    for version in 0..=2 {
        let topics = connection
            .call(version, &request)
            .await
            .replica_election_results;
        let codes = topics
            .iter()
            .flat_map(|it| &it.partition_result)
            .map(|it| failure(it.error_code));
        let unknown = Some(UnknownTopicOrPartition);
        assert_eq!(
            Vec::from_iter(codes),
            [Some(ElectionNotNeeded), unknown, unknown, unknown]
        );
    }
    let all = ListPartitionReassignmentsRequest::default().with_topics(None);
    let listed = connection.call(0, &all).await;
    assert_eq!((listed.error_code, listed.topics), (0, Vec::new()));
}
