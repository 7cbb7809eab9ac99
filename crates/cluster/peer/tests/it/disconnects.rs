//! Connection failures: unreachable peers, silent peers, and shutdown.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use peer::{CallError, DeliveryState, PeerSecurity, Target};
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;

use crate::node::{EXPIRY, Node, TIMEOUT, claim, eventually, fast_forward};
use crate::raw;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unreachable_address_fails_as_not_sent() {
    let one = Node::plain(1).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    drop(listener);
    for address in [address, "no-such-host.invalid:1".into(), "no port".into()] {
        let target = Target::anybody(address.clone());
        let error = one.ask_at(&target, "x", TIMEOUT).await.unwrap_err();
        assert!(
            matches!(error, CallError::Unreachable { .. }),
            "{address}: {error}"
        );
        assert_eq!(error.delivery(), DeliveryState::NotSent);
    }
}

#[tokio::test]
async fn a_peer_that_was_restarted_is_reached_again() {
    let [one, two] = Node::pair().await;
    assert_eq!(one.ask(&two, "before").await.unwrap(), "before");
    let address = two.address.clone();
    for restart in 0..3 {
        // The old listener must close before its address can be reused.
        two.peers.close(TIMEOUT).await;
        let two = Node::start_at(&address, claim(2), PeerSecurity::loopback()).await;
        let answer = one.ask(&two, "after").await;
        assert_eq!(answer.unwrap(), "after", "restart {restart}");
        two.peers.close(TIMEOUT).await;
        let error = one.ask(&two, "in between").await.unwrap_err();
        assert_eq!(error.delivery(), DeliveryState::NotSent, "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_whose_connection_breaks_may_have_arrived() {
    let one = Node::plain(1).await;
    let (listener, target) = raw::listen().await;
    let breaks = async { raw::read_call(&mut raw::accept(&listener).await).await };
    let (answer, ()) = tokio::join!(one.ask_at(&target, "x", TIMEOUT), breaks);
    assert_lost(answer);
}

#[track_caller]
fn assert_lost(answer: Result<Bytes, CallError>) {
    let error = answer.unwrap_err();
    assert!(matches!(error, CallError::Lost { .. }), "{error}");
    assert_eq!(error.delivery(), DeliveryState::Unknown);
}

#[tokio::test]
async fn the_connection_to_a_silent_peer_is_closed() {
    let one = Node::with_timings(1, |it| it.silence = EXPIRY).await;
    let (listener, target) = raw::listen().await;
    let call = one.spawn_call(target, "x");
    let mut silent = raw::accept(&listener).await;
    raw::read_call(&mut silent).await;
    assert_lost(fast_forward(call).await.unwrap());
    raw::read_to_end(&mut silent).await;
}

/// Writes to a host that has lost power succeed into the local socket buffer for a long time, so they must not count as
/// activity.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn outgoing_calls_do_not_keep_a_silent_connection_alive() {
    let one = Node::with_timings(1, |it| it.silence = Duration::from_millis(300)).await;
    let (listener, target) = raw::listen().await;
    let calls = tokio::spawn(async move {
        let soon = Duration::from_millis(20);
        loop {
            one.ask_at(&target, "x", soon).await.unwrap_err();
        }
    });
    let _silent = raw::accept(&listener).await;
    let again = tokio::time::timeout(TIMEOUT, listener.accept()).await;
    assert!(again.is_ok(), "it is dialled again");
    calls.abort();
}

#[tokio::test]
async fn an_idle_connection_is_closed_and_reopened_on_demand() {
    let one = Node::with_timings(1, |it| it.idle = EXPIRY).await;
    let two = Node::plain(2).await;
    for _ in 0..2 {
        let who = one.peers.who(&two.target(), TIMEOUT).await;
        assert_eq!(who, Ok(claim(2)));
        eventually("it is open", || !one.peers.round_trips().is_empty()).await;
        let is_closed = || one.peers.round_trips().is_empty();
        fast_forward(eventually("it is closed", is_closed)).await;
    }
    // A connection with a pending call is not idle.
    let call = one.begin_to_ask(&two, "wait");
    two.until_running(1).await;
    let answer = fast_forward(call).await.unwrap();
    assert!(
        matches!(answer, Err(CallError::TimedOut { .. })),
        "{answer:?}"
    );
}

#[tokio::test]
async fn the_connection_to_a_peer_that_does_not_read_is_closed() {
    let one = Node::with_timings(1, |it| it.silence = EXPIRY).await;
    let (listener, target) = raw::listen().await;
    let call = one.spawn_call(target, vec![0; 32 << 20]);
    let mut full = raw::accept(&listener).await;
    // More bytes than pings account for, so the request is being written.
    full.read_exact(&mut [0; 1024]).await.unwrap();
    assert_lost(fast_forward(call).await.unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopping_node_responds_to_accepted_calls() {
    let [one, two] = Node::pair().await;
    let taken = one.begin_to_ask(&two, "waitdone");
    two.until_running(1).await;
    let stopping = tokio::spawn({
        let peers = two.peers.clone();
        async move { peers.close(TIMEOUT).await }
    });
    let refused = loop {
        match one.ask(&two, "more").await {
            Ok(_) => tokio::task::yield_now().await,
            Err(error) => break error,
        }
    };
    assert_eq!(refused.delivery(), DeliveryState::NotSent, "{refused}");
    two.service.gate.add_permits(1);
    assert_eq!(taken.await.unwrap().unwrap(), "done");
    stopping.await.unwrap();
    assert_eq!(two.ask(&one, "x").await, Err(CallError::Closed));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopping_node_aborts_calls_after_the_grace_period() {
    let [one, two] = Node::pair().await;
    let taken = one.begin_to_ask(&two, "wait");
    two.until_running(1).await;
    two.peers.close(Duration::from_millis(20)).await;
    let error = taken.await.unwrap().unwrap_err();
    assert_eq!(error.delivery(), DeliveryState::Unknown, "{error}");
    two.until_running(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dropping_the_last_handle_closes_the_listener_and_its_connections() {
    let [one, two] = Node::pair().await;
    one.ask(&two, "hello").await.unwrap();
    let service = Arc::clone(&two.service);
    let address = two.address.clone();
    drop(two);
    eventually("the listener has stopped", || {
        Arc::strong_count(&service) == 1
    })
    .await;
    TcpListener::bind(address).await.unwrap();
}
