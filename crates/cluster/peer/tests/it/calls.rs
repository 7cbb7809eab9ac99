//! Calls between nodes that admit each other.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use peer::{CallError, DeliveryState, Service};

use crate::node::{Node, TIMEOUT, claim, eventually, fast_forward};
use crate::raw;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_is_answered_and_the_service_learns_the_callers_id() {
    let [one, two] = Node::pair().await;
    assert_eq!(one.ask(&two, "hello").await.unwrap(), "hello");
    assert_eq!(two.ask(&one, "whoami").await.unwrap(), "Some(2)");
    assert_eq!(one.ask(&two, "").await.unwrap(), "");
    let who = one.peers.who(&two.target(), TIMEOUT).await.unwrap();
    assert_eq!(who, claim(2));
    for service in [Service::Discover, Service::Control, Service::MemberSync] {
        let answer = one.call(&two, service, "x").await;
        assert_eq!(answer.unwrap(), "x", "{service:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_thousand_calls_at_once_are_answered_out_of_order() {
    let [one, two] = Node::pair().await;
    let waiting: Vec<_> = (0..1000)
        .map(|number| one.begin_to_ask(&two, format!("wait{number}")))
        .collect();
    two.until_running(1000).await;
    assert_eq!(one.ask(&two, "overtakes").await.unwrap(), "overtakes");
    two.service.gate.add_permits(1000);
    for (number, answer) in join_all(waiting).await.into_iter().enumerate() {
        assert_eq!(answer.unwrap().unwrap(), number.to_string());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_bodies_pass_in_both_directions() {
    let [one, two] = Node::pair().await;
    let sizes = [0, 1, 4095, 4096, 4097, 65_522, 65_523, 1 << 20, 20 << 20];
    let calls = sizes.map(|size| {
        let body = Bytes::from(vec![u8::try_from(size % 251).unwrap(); size]);
        let answer = one.call(&two, Service::Broker, body.clone());
        async move { assert!(answer.await.unwrap() == body, "{size} bytes") }
    });
    join_all(calls).await;
}

#[tokio::test]
async fn a_call_that_times_out_is_cancelled_on_the_server() {
    let [one, two] = Node::pair().await;
    let call = one.begin_to_ask(&two, "wait");
    two.until_running(1).await;
    let answer = fast_forward(call).await.unwrap();
    let late = CallError::TimedOut {
        delivery: DeliveryState::Unknown,
    };
    assert_eq!(answer, Err(late));
    two.until_running(0).await;
    assert_eq!(two.service.seen(), 1);
    assert_eq!(one.ask(&two, "still there").await.unwrap(), "still there");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dropped_call_is_cancelled_on_the_server() {
    let [one, two] = Node::pair().await;
    let task = one.begin_to_ask(&two, "wait");
    two.until_running(1).await;
    task.abort();
    two.until_running(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_panicking_handler_fails_only_its_own_call() {
    let [one, two] = Node::pair().await;
    let error = one.ask(&two, "panic").await.unwrap_err();
    assert!(matches!(error, CallError::Failed(_)), "{error}");
    assert_eq!(error.delivery(), DeliveryState::Unknown);
    assert_eq!(one.ask(&two, "still there").await.unwrap(), "still there");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_attempt_outlives_callers_that_time_out() {
    let one = Node::plain(1).await;
    let (listener, target) = raw::listen().await;
    let soon = Duration::from_millis(10);
    for _ in 0..5 {
        let answer = one.ask_at(&target, "x", soon);
        let not_yet = CallError::TimedOut {
            delivery: DeliveryState::NotSent,
        };
        assert_eq!(answer.await, Err(not_yet));
    }
    let mut slow = raw::accept(&listener).await;
    // `who` uses the control lane, which opens its own connection.
    let (who, _other_lane) = tokio::join!(one.peers.who(&target, TIMEOUT), raw::accept(&listener));
    assert_eq!(who, Ok(claim(2)));
    let started = std::time::Instant::now();
    loop {
        let again = one.ask_at(&target, "x", soon);
        if again.await.unwrap_err().delivery() == DeliveryState::Unknown {
            break;
        }
        assert!(started.elapsed() < TIMEOUT, "the first attempt is reused");
    }
    drop(one);
    raw::read_to_end(&mut slow).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn round_trips_are_measured() {
    let [one, two] = Node::pair().await;
    assert_eq!(one.call(&two, Service::Ping, "p").await.unwrap(), "p");
    eventually("a ping is answered", || !one.peers.round_trips().is_empty()).await;
    let [(whose, duration)] = &one.peers.round_trips()[..] else {
        panic!("one connection, one round trip")
    };
    assert_eq!(*whose, two.target());
    assert!(*duration > Duration::ZERO && *duration < TIMEOUT);
}
