//! Transactions of group consumers and workers.

use hark_client::{Client, ErrorCode, Start, Transaction};

use super::{create, join, number, publish, soon, start};

fn output(numbers: &[u32]) -> Transaction {
    let mut transaction = Transaction::new();
    for number in numbers {
        transaction.send("out", number.to_string());
    }
    transaction
}

async fn assert_output(client: &Client, expected: &[u32]) {
    soon(client.transact(output(&[999]))).await.unwrap();
    let mut consumer = soon(client.consumer("out").start(Start::Earliest).subscribe())
        .await
        .unwrap();
    for expected in expected.iter().chain([&999]) {
        assert_eq!(number(&soon(consumer.recv()).await.unwrap()), *expected);
    }
}

#[tokio::test]
async fn a_group_consumer_receives_the_input_of_a_failed_transaction_again() {
    let (_dir, _node, client) = start().await;
    publish(&create(&client, 1).await, 0..6).await;
    let mut member = join(&client).await;
    for (expected, is_valid) in [
        ([0, 1], true),
        ([2, 3], false),
        ([2, 3], true),
        ([4, 5], true),
    ] {
        for expected in expected {
            assert_eq!(number(&soon(member.recv()).await.unwrap()), expected);
        }
        let mut transaction = output(&expected);
        if !is_valid {
            transaction.send_to("out", 9, "no such partition");
        }
        assert_eq!(soon(member.transact(transaction)).await.is_ok(), is_valid);
    }
    assert_output(&client, &[0, 1, 2, 3, 4, 5]).await;
    assert_eq!(client.describe_group("g").await.unwrap().lag, Some(0));
}

#[tokio::test]
async fn a_worker_finishes_a_job_once() {
    let (_dir, _node, client) = start().await;
    publish(&create(&client, 1).await, 0..1).await;
    let worker = client.worker("t", "q");
    let leases = [soon(worker.take(1)).await.unwrap().remove(0).lease];
    let transaction = output(&[0]);
    for is_repeat in [false, true] {
        assert_eq!(
            soon(worker.transact(&leases, transaction.clone()))
                .await
                .unwrap()
                .duplicate,
            is_repeat
        );
    }
    let lost = soon(worker.transact(&leases, output(&[1])))
        .await
        .unwrap_err();
    assert_eq!(lost.code(), Some(ErrorCode::LeaseLost));
    assert_output(&client, &[0]).await;
}
