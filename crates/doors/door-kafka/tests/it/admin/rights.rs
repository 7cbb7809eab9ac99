//! The right that each administrative request needs.

use kafka_protocol::ResponseError::{ClusterAuthorizationFailed, TopicAuthorizationFailed};
use kafka_protocol::messages::DescribeLogDirsRequest;
use login::{AclEntry, Effect, parse_operation, parse_pattern};
use uuid::Uuid;

use super::{
    BROKER, Failure, SET, TOPIC, alter, create, creation, deletion, description, failure, growth,
    new_topic, trim,
};
use crate::server::{Connection, Server};

fn rule(operation: &str, topic: Option<&str>) -> AclEntry {
    let kind = if topic.is_some() { "topic" } else { "cluster" };
    AclEntry {
        principal: login::ANONYMOUS.to_owned(),
        operation: parse_operation(operation).unwrap(),
        resource: parse_pattern(kind, topic.map(str::to_owned)).unwrap(),
        effect: Effect::Allow,
    }
}

/// Starts a server with the topic `t`, on which anonymous clients may only create the topic `new`.
async fn guarded() -> Server {
    let server = Server::start().await;
    server.create_topic("t", 1).await;
    let root = broker::UserChanges {
        password: None,
        is_admin: Some(true),
    };
    server.broker.add_user("root", root).await.unwrap();
    server
        .broker
        .add_rule(&rule("create", Some("new")))
        .await
        .unwrap();
    server
}

async fn attempt(connection: &mut Connection, what: &str) -> Failure {
    let code = match what {
        "create" => return create(connection, "u", &[]).await,
        "configure" => return alter(connection, "t", &[("min.insync.replicas", SET, "1")]).await,
        "trim" => return trim(connection, 2, "t", (0, -1)).await.err(),
        "describe" => {
            connection
                .call(4, &description(TOPIC, "t"))
                .await
                .results
                .remove(0)
                .error_code
        }
        "describe node" => {
            connection
                .call(4, &description(BROKER, ""))
                .await
                .results
                .remove(0)
                .error_code
        }
        "grow" => {
            connection
                .call(3, &growth("t", 2))
                .await
                .results
                .remove(0)
                .error_code
        }
        "sizes" => {
            connection
                .call(4, &DescribeLogDirsRequest::default())
                .await
                .error_code
        }
        _ => {
            connection
                .call(6, &deletion(Some("t"), Uuid::nil()))
                .await
                .responses
                .remove(0)
                .error_code
        }
    };
    failure(code)
}

#[tokio::test(start_paused = true)]
async fn each_request_needs_the_right_that_it_needs_in_kafka() {
    let server = guarded().await;
    let mut connection = server.connect();
    let hidden = attempt(&mut connection, "describe").await;
    assert_eq!(hidden, Some(TopicAuthorizationFailed));
    // Any right on a topic includes describing it and its settings.
    server
        .broker
        .add_rule(&rule("read", Some("t")))
        .await
        .unwrap();
    assert_eq!(attempt(&mut connection, "describe").await, None);
    for (what, operation, topic) in [
        ("create", "create", Some("u")),
        ("configure", "alter-configs", Some("t")),
        ("grow", "alter", Some("t")),
        ("trim", "delete", Some("t")),
        ("describe node", "describe-configs", None),
        ("sizes", "describe", None),
        ("delete", "delete", Some("t")),
    ] {
        let denied = topic.map_or(ClusterAuthorizationFailed, |_| TopicAuthorizationFailed);
        assert_eq!(attempt(&mut connection, what).await, Some(denied), "{what}");
        server
            .broker
            .add_rule(&rule(operation, topic))
            .await
            .unwrap();
        assert_eq!(attempt(&mut connection, what).await, None, "{what}");
        server
            .broker
            .remove_rule(&rule(operation, topic))
            .await
            .unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_response_reveals_nothing_without_the_right() {
    let server = guarded().await;
    let mut connection = server.connect();
    let blind = AclEntry {
        effect: Effect::Deny,
        ..rule("describe", Some("new"))
    };
    server.broker.add_rule(&blind).await.unwrap();
    let created = connection
        .call(7, &creation(new_topic("new", 1, &[])))
        .await
        .topics
        .remove(0);
    assert_eq!((created.error_code, created.configs), (0, Some(vec![])));
    assert_eq!(
        failure(created.topic_config_error_code),
        Some(TopicAuthorizationFailed)
    );
    server.broker.remove_rule(&blind).await.unwrap();
    let id = server.broker.topic(&"t".parse().unwrap()).unwrap().id;
    let by_id = deletion(None, Uuid::from_bytes(*id.as_bytes()));
    let row = connection.call(6, &by_id).await.responses.remove(0);
    assert_eq!(
        (failure(row.error_code), row.name),
        (Some(TopicAuthorizationFailed), None)
    );
    assert!(!row.error_message.unwrap().contains("'t'"));
    let all = DescribeLogDirsRequest::default().with_topics(None);
    assert_eq!(connection.call(1, &all).await.results, []);
    server
        .broker
        .add_rule(&rule("describe", None))
        .await
        .unwrap();
    let topics = connection.call(4, &all).await.results.remove(0).topics;
    assert_eq!(
        topics.iter().map(|it| it.name.as_str()).collect::<Vec<_>>(),
        ["new"]
    );
    server
        .broker
        .add_rule(&rule("alter-configs", Some("t")))
        .await
        .unwrap();
    let switched = alter(&mut connection, "t", &[("hark.mode", SET, "gossip")]).await;
    assert_eq!(switched, Some(TopicAuthorizationFailed));
}
