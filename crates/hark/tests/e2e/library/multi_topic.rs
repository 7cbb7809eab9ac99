//! The consumer of several topics and patterns.

use hark_client::MultiTopicConsumer;

use super::{create, number, publish, soon, start};

#[tokio::test]
async fn one_consumer_follows_patterns_alone_and_in_a_group() {
    let (_dir, _node, client) = start().await;
    let mut alone = soon(client.consumer("t*,audit").subscribe_many())
        .await
        .unwrap();
    let mut member = soon(client.consumer("t*,audit").join_many("g"))
        .await
        .unwrap();
    let producer = create(&client, 1).await;
    publish(&producer, 0..1).await;
    let next = async |consumer: &mut MultiTopicConsumer| {
        let messages = soon(consumer.poll()).await.unwrap().into_iter();
        Vec::from_iter(messages.map(|it| (it.topic, number(&it.message))))
    };
    assert_eq!(next(&mut alone).await, [("t".to_owned(), 0)]);
    assert_eq!(next(&mut member).await, [("t".to_owned(), 0)]);
    soon(member.commit()).await.unwrap();
    soon(member.close()).await.unwrap();

    publish(&producer, 1..2).await;
    let resumed = client
        .consumer("t*,audit")
        .resume_many(alone.cursor().unwrap());
    let rejoined = client.consumer("t*,audit").join_many("g");
    for consumer in [soon(resumed).await, soon(rejoined).await] {
        assert_eq!(next(&mut consumer.unwrap()).await, [("t".to_owned(), 1)]);
    }
}
