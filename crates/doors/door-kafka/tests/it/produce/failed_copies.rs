//! A record that a redrive would deliver needs the right to write to the queue's topic.

use broker::{NewQueue, QueueSettingsChange, ReadStart};
use kafka_protocol::ResponseError::TopicAuthorizationFailed;
use model::{Header, Record};
use wire::Compression;

use super::{builder, produce};
use crate::server::Server;

#[tokio::test(start_paused = true)]
async fn a_batch_with_a_copy_for_a_queue_needs_the_right_on_its_topic() {
    let server = Server::start().await;
    server.create_topic("jobs", 1).await;
    let queue = NewQueue {
        name: "q".to_owned(),
        topic: Some(("jobs".parse().unwrap(), ReadStart::Earliest)),
        settings: QueueSettingsChange {
            failed_topic: Some(Some("news".parse().unwrap())),
            ..QueueSettingsChange::default()
        },
    };
    server.broker.create_queue(queue).await.unwrap();
    server.add_rule("allow ann write topic news").await;
    let server = server.with_users().await;
    let header = |(name, value): (&'static str, &'static str)| Header {
        name: name.into(),
        value: Some(value.into()),
    };
    let copy = Record {
        headers: [("hark-failed-queue", "q"), ("hark-failed-topic", "jobs")]
            .map(header)
            .into(),
        ..Record::default()
    };
    for codec in [Compression::None, Compression::Gzip] {
        let mut records = builder(&[&"a".repeat(1000)]);
        records.push(&copy).unwrap();
        let batch = compress::build(records, codec).unwrap();
        assert_eq!(batch.header().compression, codec);
        for (user, refusal) in [("ann", Some(TopicAuthorizationFailed)), ("root", None)] {
            let mut client = server.connect_as(user).await;
            let outcome = produce(&mut client, batch.bytes().clone()).await;
            assert_eq!(outcome.err(), refusal, "{user} {codec:?}");
        }
    }
}
