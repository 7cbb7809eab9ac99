//! Runs the manual's queue worker through a bad job, the death of a worker and a crash of its node.

use serde_json::json;
use sorted::SortedSet;

use super::{examples, processed, root};
use crate::fixtures::single;
use crate::until;

const JOBS: usize = 30;

#[tokio::test]
async fn the_worker_finishes_every_job() {
    let python = root().join("target/python/bin/python");
    if !test_support::has_programs(&[python.to_str().unwrap()]) {
        return;
    }
    let (dir, mut node) = single(&[]).await;
    let jobs = (0..JOBS).map(|n| n.to_string());
    for message in jobs.chain(["not JSON".to_owned()]) {
        let message = json!({"topic": "jobs", "message": message});
        node.post("/publish", Some(message)).await.unwrap();
    }
    let config = json!({"lease_ms": 5_000, "retry_ms": 1});
    let queue = json!({"name": "mail", "kind": "queue", "config": config});
    node.post("/admin/groups", Some(queue)).await.unwrap();
    let queue = async |node: &crate::fixtures::Node| {
        node.get("/admin/groups/mail").await.unwrap_or_default()["queue"].take()
    };

    let mut example = examples(true).remove(0);
    let python = python.as_path();
    let code = example.code.clone();
    example.code = code.replace("    print(job", "    time.sleep(3600); print(job");
    let stuck = example.start(python, &node, dir.path().join("stuck"));
    until("a job has begun", async || {
        let queue = queue(&node).await;
        queue["leased"] == 1 || queue["totals"]["expired"] == 1
    })
    .await;
    drop(stuck);
    example.code = code;
    let workers = ["a", "b"].map(|name| example.start(python, &node, dir.path().join(name)));
    until("the others work", async || !processed(&workers).is_empty()).await;
    node.kill();
    node.up().await.unwrap();
    until("all jobs have ended", async || {
        let queue = queue(&node).await;
        queue["totals"]["acked"] == JOBS && queue["failed"] == 1
    })
    .await;

    let done = SortedSet::from_iter(processed(&workers));
    assert_eq!(done, SortedSet::from_iter(0..JOBS));
    let failed = node.get("/admin/groups/mail/messages").await.unwrap();
    assert_eq!(failed["messages"][0]["record"]["message"], "not JSON");
}
