//! The right that each administrative request needs.

use kafka_protocol::ResponseError::{ClusterAuthorizationFailed, TopicAuthorizationFailed};
use kafka_protocol::messages::DescribeLogDirsRequest;
use uuid::Uuid;

use super::{
    BROKER, Failure, SET, TOPIC, alter, create, creation, deletion, description, failure, growth,
    new_topic, trim,
};
use crate::server::{Connection, Server};

/// Starts a server with the topic `t`, on which anonymous clients may only create the topic `new`.
async fn guarded() -> (Server, Connection) {
    let (server, _) = Server::with_topic(1).await;
    server.add_admin().await;
    server.add_rule("allow anonymous create topic new").await;
    let connection = server.connect();
    (server, connection)
}

async fn attempt(connection: &mut Connection, what: &str) -> Failure {
    let code = match what {
        "create" => return create(connection, "u", &[]).await,
        "configure" => return alter(connection, "t", &[("min.insync.replicas", SET, "1")]).await,
        "trim" => return trim(connection, 2, "t", 0, -1).await.err(),
        "describe" => connection.call(4, &description(TOPIC, "t")).await.results[0].error_code,
        "describe node" => connection.call(4, &description(BROKER, "")).await.results[0].error_code,
        "grow" => connection.call(3, &growth("t", 2)).await.results[0].error_code,
        "sizes" => {
            let request = DescribeLogDirsRequest::default();
            connection.call(4, &request).await.error_code
        }
        _ => {
            let request = deletion(Some("t"), Uuid::nil());
            connection.call(6, &request).await.responses[0].error_code
        }
    };
    failure(code)
}

#[tokio::test(start_paused = true)]
async fn each_request_needs_the_right_that_it_needs_in_kafka() {
    let (server, mut connection) = guarded().await;
    let hidden = attempt(&mut connection, "describe").await;
    assert_eq!(hidden, Some(TopicAuthorizationFailed));
    // Any right on a topic includes describing it and its settings.
    server.add_rule("allow anonymous read topic t").await;
    assert_eq!(attempt(&mut connection, "describe").await, None);
    let topic = TopicAuthorizationFailed;
    let cluster = ClusterAuthorizationFailed;
    for (what, right, denied) in [
        ("create", "create topic u", topic),
        ("configure", "alter-configs topic t", topic),
        ("grow", "alter topic t", topic),
        ("trim", "delete topic t", topic),
        ("describe node", "describe-configs cluster", cluster),
        ("sizes", "describe cluster", cluster),
        ("delete", "delete topic t", topic),
    ] {
        assert_eq!(attempt(&mut connection, what).await, Some(denied), "{what}");
        let rule = format!("allow anonymous {right}");
        server.add_rule(&rule).await;
        assert_eq!(attempt(&mut connection, what).await, None, "{what}");
        server.remove_rule(&rule).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_response_reveals_nothing_without_the_right() {
    let (server, mut connection) = guarded().await;
    let blind = "deny anonymous describe topic new";
    server.add_rule(blind).await;
    let request = creation(new_topic("new", 1, &[]));
    let created = connection.call(7, &request).await.topics.remove(0);
    assert_eq!((created.error_code, created.configs), (0, Some(vec![])));
    assert_eq!(
        failure(created.topic_config_error_code),
        Some(TopicAuthorizationFailed)
    );
    server.remove_rule(blind).await;
    let id = server.broker.topic(&"t".parse().unwrap()).unwrap().id;
    let by_id = deletion(None, Uuid::from_bytes(*id.as_bytes()));
    let row = connection.call(6, &by_id).await.responses.remove(0);
    assert_eq!(failure(row.error_code), Some(TopicAuthorizationFailed));
    assert_eq!(row.name, None);
    assert!(!row.error_message.unwrap().contains("'t'"));
    let all = DescribeLogDirsRequest::default().with_topics(None);
    assert_eq!(connection.call(1, &all).await.results, []);
    server.add_rule("allow anonymous describe cluster").await;
    let topics = connection.call(4, &all).await.results.remove(0).topics;
    let names = Vec::from_iter(topics.iter().map(|it| it.name.as_str()));
    assert_eq!(names, ["new"]);
    server
        .add_rule("allow anonymous alter-configs topic t")
        .await;
    let switched = alter(&mut connection, "t", &[("hark.mode", SET, "gossip")]).await;
    assert_eq!(switched, Some(TopicAuthorizationFailed));
}
