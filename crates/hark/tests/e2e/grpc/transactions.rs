//! Transactions over gRPC.

use grpc_api::transact_request::Input;
use grpc_api::{SubscribeRequest, TransactCommit, TransactRequest, TransactResponse};
use tokio::time::timeout;

use super::client::{code_of, message};
use super::start;
use crate::DEADLINE;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_commits_a_response_together_with_its_output() {
    let (_dir, _node, hark) = start().await;
    hark.publish(message("t", "input")).await.unwrap();
    hark.publish(message("t", "next")).await.unwrap();
    let member = SubscribeRequest {
        topic: "t".into(),
        group: "g".into(),
        consumer: "c".into(),
        max_uncommitted: Some(1),
        ..SubscribeRequest::default()
    };
    let mut stream = hark.subscribe(member).await;
    let mut next = async || loop {
        let response = timeout(DEADLINE, stream.message())
            .await
            .unwrap()
            .unwrap()
            .unwrap();
        if !response.records.is_empty() {
            break response;
        }
    };
    let response = next().await;
    let commit = TransactCommit {
        group: "g".into(),
        start: response.start,
        cursor: response.cursor,
    };
    let transact = |id: &str| {
        let messages = vec![message("out", id)];
        let input = Some(Input::Commit(commit.clone()));
        hark.call::<TransactResponse>(
            "Transact",
            TransactRequest {
                id: id.into(),
                messages,
                input,
            },
        )
    };
    for is_repeat in [false, true] {
        let response = transact("a").await.unwrap();
        assert_eq!(
            (response.receipts[0].offset, response.duplicate),
            (0, is_repeat)
        );
    }
    assert_eq!(
        code_of(&transact("b").await.unwrap_err()),
        Some("commit_conflict")
    );
    assert_eq!(next().await.records[0].offset, 1);
}
