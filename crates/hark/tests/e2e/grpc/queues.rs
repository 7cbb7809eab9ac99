//! Work queues over gRPC.

use grpc_api::answer_request::Verdict;
use grpc_api::{
    Ack, AnswerRequest, AnswerResponse, ConfigureQueueRequest, CreateQueueRequest, Extend, Group,
    GroupRequest, LeasedRecord, ListQueueMessagesRequest, ListQueueMessagesResponse, Nack, Queue,
    QueueConfig, RedriveRequest, RedriveResponse, Reject, TakeRequest, TakeResponse, WorkRequest,
    WorkResponse,
};
use test_support::required_rights;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Endpoint;
use tonic::{Code, Status, Streaming};

use super::client::{Hark, code_of, message};
use super::{publish_all, start};
use crate::login::Secured;
use crate::{DEADLINE, until};

const HOUR_MS: Option<u64> = Some(3_600_000);
const ACK: Verdict = Verdict::Ack(Ack {});

fn take(max: u32) -> TakeRequest {
    TakeRequest {
        topic: "t".to_owned(),
        group: "g".to_owned(),
        max: Some(max),
        lease_ms: HOUR_MS,
        ..TakeRequest::default()
    }
}

fn answer(leases: &[&str], verdict: Verdict) -> AnswerRequest {
    AnswerRequest {
        group: "g".to_owned(),
        leases: leases.iter().map(|&it| it.to_owned()).collect(),
        verdict: Some(verdict),
    }
}

fn work(credit: u32, answers: Vec<AnswerRequest>) -> WorkRequest {
    WorkRequest {
        topic: "t".to_owned(),
        group: "g".to_owned(),
        lease_ms: HOUR_MS,
        credit,
        answers,
        ..WorkRequest::default()
    }
}

fn named() -> GroupRequest {
    GroupRequest {
        group: "g".to_owned(),
    }
}

async fn describe(hark: &Hark) -> Queue {
    let group: Group = hark.call("DescribeGroup", named()).await.unwrap();
    group.queue.unwrap()
}

async fn open(hark: &Hark) -> (mpsc::Sender<WorkRequest>, Streaming<WorkResponse>) {
    let (send, sent) = mpsc::channel(8);
    let responses = hark.stream("Work", ReceiverStream::new(sent)).await;
    (send, responses.unwrap())
}

/// Returns the next response that is not a heartbeat.
async fn next(stream: &mut Streaming<WorkResponse>) -> Result<Option<WorkResponse>, Status> {
    let response = async {
        loop {
            match stream.message().await {
                Ok(Some(it)) if it == WorkResponse::default() => {}
                other => return other,
            }
        }
    };
    timeout(DEADLINE, response).await.unwrap()
}

async fn records(stream: &mut Streaming<WorkResponse>, count: usize) -> Vec<LeasedRecord> {
    let mut records = Vec::new();
    while records.len() < count {
        records.extend(next(stream).await.unwrap().unwrap().records);
    }
    records
}

#[tokio::test]
async fn messages_are_taken_answered_listed_and_redriven() {
    let (_dir, _node, hark) = start().await;
    publish_all(&hark, ["a", "b", "c"].map(|it| message("t", it)).into()).await;
    let create = CreateQueueRequest {
        name: "g".to_owned(),
        config: Some(QueueConfig {
            max_attempts: Some(1),
            ..QueueConfig::default()
        }),
        ..CreateQueueRequest::default()
    };
    hark.call::<Group>("CreateQueue", create).await.unwrap();
    let taken: TakeResponse = hark.call("Take", take(5)).await.unwrap();
    assert_eq!(
        (taken.records[1].message(), taken.records[1].attempt),
        (&b"b"[..], 1)
    );
    let [a, b, c] = [0, 1, 2].map(|it| taken.records[it].lease.as_str());
    assert_eq!(
        hark.call::<Group>("DescribeGroup", named())
            .await
            .unwrap()
            .lag,
        Some(3)
    );

    let send = async |request| hark.call::<AnswerResponse>("Answer", request).await;
    let extended = send(answer(&[a, "x"], Verdict::Extend(Extend::default()))).await;
    let results = extended.unwrap().results;
    assert!(results[0].ok && results[1].error.as_ref().unwrap().code == "invalid_lease");
    let reason = "invalid".to_owned();
    send(answer(&[b], Verdict::Nack(Nack::default())))
        .await
        .unwrap();
    send(answer(&[c], Verdict::Reject(Reject { reason })))
        .await
        .unwrap();
    for (request, expected) in [
        (
            answer(&[c], Verdict::Extend(Extend::default())),
            "lease_lost",
        ),
        (
            AnswerRequest {
                verdict: None,
                ..answer(&[a], ACK)
            },
            "invalid_request",
        ),
    ] {
        assert_eq!(code_of(&send(request).await.unwrap_err()), Some(expected));
    }
    let with_ack = TakeRequest {
        ack: vec![a.to_owned()],
        timeout_ms: Some(0),
        ..take(1)
    };
    let taken: TakeResponse = hark.call("Take", with_ack).await.unwrap();
    assert!(taken.results[0].ok && taken.records.is_empty());
    administer(&hark).await;
}

/// Expects the failed messages `b` and `c`.
async fn administer(hark: &Hark) {
    let list = ListQueueMessagesRequest {
        group: "g".to_owned(),
        state: "failed".to_owned(),
        ..ListQueueMessagesRequest::default()
    };
    let page: ListQueueMessagesResponse = hark.call("ListQueueMessages", list).await.unwrap();
    let last = &page.messages[1];
    assert_eq!(
        (&*last.reason, last.record.as_ref().unwrap().message()),
        ("invalid", &b"c"[..])
    );
    let redrive = RedriveRequest {
        group: "g".to_owned(),
        max: Some(1),
    };
    let redriven: RedriveResponse = hark.call("Redrive", redrive).await.unwrap();
    let discarded: RedriveResponse = hark.call("DiscardFailed", named()).await.unwrap();
    assert_eq!(
        (redriven.count, redriven.remaining, discarded.count),
        (1, 1, 1)
    );
    let configure = ConfigureQueueRequest {
        group: "g".to_owned(),
        config: None,
        reset: vec!["max_attempts".to_owned()],
    };
    let group: Group = hark.call("ConfigureQueue", configure).await.unwrap();
    let queue = group.queue.unwrap();
    assert_eq!(
        (queue.ready, queue.config.unwrap().max_attempts),
        (1, Some(10))
    );
}

#[tokio::test]
async fn a_stream_leases_only_its_credit_and_answers_while_a_take_waits() {
    let (_dir, _node, hark) = start().await;
    publish_all(&hark, vec![message("t", "m"); 5]).await;
    let (send, mut responses) = open(&hark).await;
    send.send(work(2, Vec::new())).await.unwrap();
    let first = records(&mut responses, 2).await;
    send.send(work(0, vec![answer(&[&first[0].lease], ACK)]))
        .await
        .unwrap();
    let response = next(&mut responses).await.unwrap().unwrap();
    assert!(response.results[0].ok && response.results[0].lease == first[0].lease);
    let queue = describe(&hark).await;
    assert_eq!(
        (queue.leased, queue.waiting_takes, queue.backlog),
        (1, 0, Some(3))
    );

    send.send(work(u32::MAX, Vec::new())).await.unwrap();
    let rest = records(&mut responses, 3).await;
    until("a take waits", async || {
        describe(&hark).await.waiting_takes == 1
    })
    .await;
    let too_short = Verdict::Extend(Extend { lease_ms: Some(1) });
    let answers = vec![
        answer(&[&first[1].lease], too_short),
        answer(&[&first[1].lease], ACK),
        answer(&["x", &rest[0].lease], ACK),
    ];
    send.send(work(0, answers)).await.unwrap();
    drop(send);
    let mut codes = Vec::new();
    while let Some(response) = next(&mut responses).await.unwrap() {
        let results = response.results.into_iter();
        codes.extend(results.map(|it| it.error.unwrap_or_default().code));
    }
    assert_eq!(codes, ["invalid_setting", "", "invalid_lease", ""]);
    let queue = describe(&hark).await;
    assert_eq!((queue.leased, queue.waiting_takes), (2, 0));
}

#[tokio::test]
async fn acks_with_credit_get_one_response_and_never_wait_for_messages() {
    let (_dir, _node, hark) = start().await;
    publish_all(&hark, vec![message("t", "m"); 2]).await;
    let (send, mut responses) = open(&hark).await;
    send.send(work(1, Vec::new())).await.unwrap();
    let mut lease = records(&mut responses, 1).await.remove(0).lease;
    until("the queue has read ahead", async || {
        describe(&hark).await.ready == 1
    })
    .await;
    for expected in [1, 0] {
        let answers = vec![answer(&["x", &lease], ACK)];
        send.send(work(1, answers)).await.unwrap();
        let response = next(&mut responses).await.unwrap().unwrap();
        let results = response.results.iter().map(|it| (&*it.lease, it.ok));
        assert_eq!(Vec::from_iter(results), [("x", false), (&*lease, true)]);
        assert_eq!(response.records.len(), expected);
        lease = response.records.into_iter().map(|it| it.lease).collect();
    }

    // The credit that found no message remains.
    publish_all(&hark, vec![message("t", "m"); 2]).await;
    assert_eq!(records(&mut responses, 1).await.len(), 1);
    let queue = describe(&hark).await;
    assert_eq!((queue.leased, queue.waiting_takes), (1, 0));
}

#[tokio::test]
async fn an_invalid_request_ends_a_stream_after_the_earlier_results() {
    let (_dir, _node, hark) = start().await;
    for invalid in [
        WorkRequest {
            group: "other".to_owned(),
            ..work(1, Vec::new())
        },
        work(1, vec![answer(&["x"; 600], ACK); 2]),
        work(1, vec![AnswerRequest::default()]),
    ] {
        let requests = tokio_stream::iter([work(0, vec![answer(&["x"], ACK)]), invalid]);
        let mut responses = hark.stream("Work", requests).await.unwrap();
        assert_eq!(
            next(&mut responses).await.unwrap().unwrap().results.len(),
            1
        );
        let ended = next(&mut responses).await.unwrap_err();
        assert_eq!(code_of(&ended), Some("invalid_request"));
    }
}

/// Calls a method for the queue `g`, and returns its status.
async fn status_of(hark: &Hark, method: &str) -> Code {
    let called = match method {
        "Take" => {
            let request = TakeRequest {
                timeout_ms: Some(0),
                ..take(1)
            };
            hark.call::<()>(method, request).await
        }
        "Work" => {
            let responses = hark.stream(method, tokio_stream::once(work(0, Vec::new())));
            next(&mut responses.await.unwrap()).await.map(drop)
        }
        "Answer" => hark.call(method, answer(&[], ACK)).await,
        // The first field of all other requests is the queue's name.
        _ => hark.call(method, named()).await,
    };
    called.map_or_else(|status| status.code(), |()| Code::Ok)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_method_needs_the_rights_in_the_manual() {
    let it = Secured::start(&[]).await;
    let manual = required_rights();
    it.admin("user add app --no-password").ok();
    let token = it.admin("token add ci --for app").ok();
    let endpoint = Endpoint::from_shared(it.node.url()).unwrap();
    let hark = Hark::new(&endpoint, Some(format!("Bearer {}", token.trim())));
    let rights_to = |action: &str| {
        let row = manual.iter().find(|row| row.action.contains(action));
        let rights = row.unwrap().rights.iter();
        Vec::from_iter(rights.map(|(operation, kind)| match kind.as_str() {
            "topic" => format!("{operation} t"),
            _ => format!("{operation} --group g"),
        }))
    };
    let listing = vec!["describe --group g".to_owned(), "read t".to_owned()];
    let admin = ["CreateQueue", "ConfigureQueue", "Redrive", "DiscardFailed"];
    for (methods, rights) in [
        (&admin[..], rights_to("configure a queue")),
        (&["Take", "Work"], rights_to("take from a queue")),
        (&["Answer"], rights_to("answer for leases")),
        (&["ListQueueMessages"], listing),
    ] {
        let acl = |verb, right| drop(it.admin(&format!("acl {verb} app {right}")).ok());
        let expect = async |expected| {
            for method in methods {
                assert_eq!(status_of(&hark, method).await, expected, "{method}");
            }
        };
        rights.iter().for_each(|right| acl("allow", right));
        expect(Code::Ok).await;
        for right in &rights {
            acl("remove", right);
            expect(Code::PermissionDenied).await;
            acl("allow", right);
        }
        rights.iter().for_each(|right| acl("remove", right));
    }

    it.admin("acl allow app read t --group g").ok();
    let (send, mut responses) = open(&hark).await;
    send.send(work(0, vec![answer(&["x"], ACK)])).await.unwrap();
    next(&mut responses).await.unwrap();
    it.admin("acl remove app read t").ok();
    assert_eq!(
        next(&mut responses).await.unwrap_err().code(),
        Code::PermissionDenied
    );
}
