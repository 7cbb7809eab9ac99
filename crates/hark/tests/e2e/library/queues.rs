//! Workers of queues, and their administration.

use std::slice;
use std::sync::Arc;
use std::time::Duration;

use hark_client::{Client, ErrorCode, QueueSettings, Reject, Start, Verdict};
use sorted::SortedSet;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::{create, number, publish, soon, start};
use crate::fixtures;

const HOUR: Duration = Duration::from_secs(3600);

#[tokio::test]
async fn a_worker_can_ack_nack_release_reject_and_extend() {
    let (_dir, _node, client) = start().await;
    publish(&create(&client, 1).await, 0..4).await;
    let settings = QueueSettings::default();
    client
        .create_queue("..", "t", Start::Earliest, &settings)
        .await
        .unwrap();
    let worker = client.worker("t", "..").name("w").lease(HOUR);
    let jobs = soon(worker.take(10)).await.unwrap();
    let [done, retried, released, rejected] = [0, 1, 2, 3].map(|it| &jobs[it].lease);
    worker.extend(done, 2 * HOUR).await.unwrap();
    worker.ack(done).await.unwrap();
    worker.nack(retried, Some(HOUR), "busy").await.unwrap();
    worker.release(released).await.unwrap();
    worker.reject(rejected, &"ü".repeat(1 << 20)).await.unwrap();

    let again = soon(worker.take(10)).await.unwrap();
    assert_eq!(
        (again.len(), number(&again[0].message), again[0].attempt),
        (1, 2, 1)
    );
    let lost = worker.ack(released).await.unwrap_err();
    assert_eq!(lost.code(), Some(ErrorCode::LeaseLost));
    let short = hark_client::Lease {
        duration: Duration::from_secs(1),
        ..released.clone()
    };
    let lost = soon(worker.keep_alive(slice::from_ref(&short))).await;
    assert_eq!(lost.code(), Some(ErrorCode::LeaseLost));
    let both = [short, again[0].lease.clone()];
    let results = worker.answer(&both, &Verdict::Ack).await.unwrap();
    assert!(matches!(results[..], [Err(_), Ok(())]), "{results:?}");
    assert_eq!(worker.take_within(1, Duration::ZERO).await.unwrap(), []);

    let page = client.queue_messages("..", None, None, 10).await.unwrap();
    let states = Vec::from_iter(page.messages.iter().map(|it| &*it.state));
    assert_eq!(states, ["waiting", "failed"]);
    let paused = QueueSettings {
        paused: Some(Some(true)),
        ..settings
    };
    client.configure_queue("..", &paused).await.unwrap();
    assert_eq!(client.redrive("..", None).await.unwrap().count, 1);
    assert_eq!(client.discard_failed("..").await.unwrap().count, 0);
    let queue = client.describe_group("..").await.unwrap().queue.unwrap();
    assert_eq!(
        (queue.ready, queue.totals.acked, queue.config.paused),
        (1, 2, true)
    );
    client.delete_group("..").await.unwrap();
}

#[tokio::test]
async fn a_handler_decides_the_answers_and_may_outlast_its_lease() {
    let (_dir, _node, client) = start().await;
    publish(&create(&client, 1).await, 0..4).await;
    let settings = QueueSettings {
        max_attempts: Some(Some(2)),
        retry_ms: Some(Some(1)),
        ..QueueSettings::default()
    };
    let queue = client.create_queue("q", "t", Start::Earliest, &settings);
    queue.await.unwrap();
    let lease = Duration::from_secs(3);
    let worker = client.worker("t", "q").lease(lease).concurrency(4);
    let is_done = Arc::new(Notify::new());
    let mut attempts = [0; 4];
    let run = worker.run_until(is_done.notified(), |job| {
        attempts[number(&job.message) as usize] += 1;
        let is_done = Arc::clone(&is_done);
        async move {
            match number(&job.message) {
                0 => {
                    sleep(lease + lease / 6).await;
                    is_done.notify_one();
                }
                1 => return Err(Reject("invalid".to_owned()).into()),
                2 => return Err("busy".into()),
                _ => assert_eq!(job.attempt, 2, "a panic is a failed attempt"),
            }
            Ok(())
        }
    });
    soon(run).await.unwrap();
    let page = client.queue_messages("q", None, None, 10).await.unwrap();
    let reasons = Vec::from_iter(page.messages.iter().map(|it| it.reason.as_deref()));
    assert_eq!(reasons, [Some("invalid"), Some("busy")]);
    assert_eq!(attempts, [1, 1, 2, 2]);
}

#[tokio::test]
async fn a_worker_keeps_its_leases_when_its_only_configured_node_is_killed() {
    let mut cluster = fixtures::Cluster::form(3).await;
    let client = Client::connect(&cluster.node(0).url()).await.unwrap();
    publish(&create(&client, 1).await, 0..20).await;
    let worker = client.worker("t", "q").lease(HOUR);
    let mut jobs = soon(worker.take(5)).await.unwrap();
    cluster.node(0).kill();
    let mut seen = SortedSet::new();
    while seen.len() < 20 {
        if jobs.is_empty() {
            jobs = soon(worker.take(5)).await.unwrap();
        }
        for job in jobs.drain(..) {
            soon(worker.ack(&job.lease)).await.unwrap();
            assert!(seen.insert(number(&job.message)));
        }
    }
}
