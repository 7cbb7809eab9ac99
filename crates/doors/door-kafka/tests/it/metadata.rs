//! Metadata and DescribeCluster.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{DescribeClusterRequest, MetadataRequest};
use model::Mode;
use uuid::Uuid;

use crate::server::{Server, topic};

pub(crate) fn named(names: &[&str]) -> MetadataRequest {
    let row = |name: &&str| MetadataRequestTopic::default().with_name(Some(topic(name)));
    MetadataRequest::default().with_topics(Some(names.iter().map(row).collect()))
}

fn by_id(id: Uuid) -> MetadataRequest {
    let row = MetadataRequestTopic::default()
        .with_name(None)
        .with_topic_id(id);
    MetadataRequest::default().with_topics(Some(vec![row]))
}

#[tokio::test(start_paused = true)]
async fn every_version_names_this_node_and_the_topics() {
    let server = Server::start().await;
    server.create_topic("news", 3).await;
    let mut connection = server.connect();
    for version in 0..=13 {
        let all = named(&[]).with_topics((version == 0).then(Vec::new));
        let response = connection.call(version, &all).await;
        let broker = &response.brokers[0];
        let news = &response.topics[0];
        let address = format!("{}:{}", broker.host, broker.port);
        assert_eq!(address, server.address.to_string());
        assert_eq!((news.error_code, news.partitions.len()), (0, 3));
        assert_eq!(news.partitions[2].leader_id, broker.node_id);
        assert_eq!(news.topic_id.is_nil(), version < 10);
        let none = connection.call(version, &named(&[])).await;
        assert_eq!(none.topics.is_empty(), version > 0);
    }
    let cluster = connection.call(13, &named(&[])).await.cluster_id.unwrap();
    for version in 0..=2 {
        let request =
            DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
        let response = connection.call(version, &request).await;
        assert_eq!((&response.cluster_id, cluster.len()), (&cluster, 22));
        assert_eq!(response.controller_id, response.brokers[0].broker_id);
        assert_ne!(response.cluster_authorized_operations & 1 << 7, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_topic_is_created_only_on_request_and_answered_once() {
    let server = Server::start().await;
    let mut connection = server.connect();
    let invalid = ResponseError::InvalidTopicException.code();
    let unknown = ResponseError::UnknownTopicOrPartition.code();
    for (may_create, expected) in [(false, unknown), (true, 0), (false, 0)] {
        let request = named(&["a b", "", "__groups", "new", "new"]);
        let request = request.with_allow_auto_topic_creation(may_create);
        let topics = connection.call(12, &request).await.topics;
        let codes: Vec<i16> = topics.iter().map(|it| it.error_code).collect();
        assert_eq!(codes, [invalid, invalid, invalid, expected]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_topic_keeps_its_id_and_partitions_until_it_is_deleted() {
    let server = Server::start().await;
    server.create_topic("news", 3).await;
    let mut connection = server.connect();
    let client = server.door.client();
    let id = connection.call(12, &named(&["news"])).await.topics[0].topic_id;
    let name = "news".parse().unwrap();
    client.switch_mode(&name, Mode::Gossip, None).await.unwrap();
    let news = connection.call(12, &by_id(id)).await.topics.remove(0);
    assert_eq!((news.name, news.topic_id), (Some(topic("news")), id));
    assert_eq!(news.partitions.len(), 3);
    assert!(news.partitions.iter().all(|it| it.error_code == 0));
    client.delete_topic(&name).await.unwrap();
    server.create_topic("news", 1).await;
    let old = connection.call(12, &by_id(id)).await.topics.remove(0);
    assert_eq!(old.error_code, ResponseError::UnknownTopicId.code());
}
