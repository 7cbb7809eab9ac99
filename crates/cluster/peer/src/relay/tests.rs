//! Routing tests. They run on paused time, so durations are exact.

mod net;

use futures_util::future::{join, join_all};
use tokio::time::sleep;

use self::net::{DELAY, Echo, Gate, Net, Port, caller};
use super::*;

/// The time within which calls leave a cut link.
const REROUTED_WITHIN: Duration = Duration::from_secs(1);
const LONG_POLL_MS: u64 = 30_000;

/// Runs `fault` during a long poll to node 2. Returns the answer, and how long after the fault it came.
async fn during_a_long_poll(
    port: &Port,
    after_ms: u64,
    fault: impl FnOnce(),
) -> (Result<Bytes, CallError>, Duration) {
    let fault = async {
        sleep(Duration::from_millis(after_ms)).await;
        fault();
        Instant::now()
    };
    let (answer, at) = join(port.ask(2, LONG_POLL_MS), fault).await;
    (answer, at.elapsed())
}

#[tokio::test(start_paused = true)]
async fn a_call_in_flight_ends_soon_after_its_link_is_cut_and_is_not_sent_twice() {
    for after_ms in [10, 390, 410, 700, 20_000] {
        let net = Net::of(3);
        let port = net.port(1);
        let cut_one_way = || _ = net.state().cut.insert((1, 2));
        let (answer, waited) = during_a_long_poll(&port, after_ms, cut_one_way).await;
        assert_eq!(answer, Err(CallError::Rerouted));
        assert!(waited < REROUTED_WITHIN, "{after_ms}: {waited:?}");
        assert_eq!(net.count(Service::Broker), 1);
        assert_eq!(port.ask(2, 0).await.unwrap(), "to 1");
        assert_eq!(net.port(2).ask(1, 0).await.unwrap(), "to 2");
        assert_eq!(net.port(2).relay_for(1), None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_that_was_not_sent_takes_the_relay() {
    let net = Net::of(3);
    net.cut(1, 2);
    let started = Instant::now();
    assert_eq!(net.port(1).ask(2, 0).await.unwrap(), "to 1");
    assert!(started.elapsed() < REROUTED_WITHIN);
    assert_eq!(net.port(1).relay_for(2), Some(3));
}

#[tokio::test(start_paused = true)]
async fn a_healed_link_is_used_again_and_ends_no_call() {
    let net = Net::of(3);
    let port = net.port(1);
    net.cut(1, 2);
    let (answer, _) = during_a_long_poll(&port, 5000, || net.state().cut.clear()).await;
    assert_eq!(answer.unwrap(), "to 1");
    assert_eq!(port.relay_for(2), None);
}

#[tokio::test(start_paused = true)]
async fn a_failed_relay_is_replaced() {
    let faults: [fn(&Net); 3] = [
        |net| net.cut(1, 3),
        |net| net.cut(3, 2),
        |net| _ = net.state().paused.insert(3),
    ];
    for fault in faults {
        let net = Net::of(4);
        let port = net.port(1);
        net.cut(1, 2);
        net.state().delays.insert((1, 4), DELAY * 5);
        port.ask(2, 0).await.unwrap();
        assert_eq!(port.relay_for(2), Some(3));
        let (answer, waited) = during_a_long_poll(&port, 3000, || fault(&net)).await;
        assert_eq!(answer, Err(CallError::Rerouted));
        assert!(waited < REROUTED_WITHIN * 2, "{waited:?}");
        assert_eq!(port.relay_for(2), Some(4));
        assert_eq!(port.ask(2, 0).await.unwrap(), "to 1");
    }
}

#[tokio::test(start_paused = true)]
async fn a_paused_node_keeps_its_calls() {
    for paused_ms in [300, 550, 1000, 1950, 2500, 8000] {
        let net = Net::of(3);
        let port = net.port(1);
        port.ask(2, 0).await.unwrap();
        net.state().paused.insert(2);
        let resume = || net.state().paused.clear();
        let (answer, _) = during_a_long_poll(&port, paused_ms, resume).await;
        assert_eq!(answer.unwrap(), "to 1", "{paused_ms}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_distant_or_congested_link_keeps_its_calls() {
    for (delay_ms, is_congested) in [(150, false), (1000, false), (3000, true)] {
        let net = Net::of(3);
        let delay = Duration::from_millis(delay_ms);
        net.state().delays.insert((1, 2), delay);
        net.state().busy.extend(is_congested.then_some((1, 2)));
        assert_eq!(net.port(1).ask(2, LONG_POLL_MS).await.unwrap(), "to 1");
        assert_eq!(net.port(1).relay_for(2), None, "{delay_ms}");
    }
}

#[tokio::test(start_paused = true)]
async fn pings_depend_on_silence_and_not_on_the_number_of_calls() {
    let net = Net::of(3);
    let port = net.port(1);
    for _ in 0..100 {
        port.ask(2, 100).await.unwrap();
    }
    sleep(Duration::from_secs(10)).await;
    assert_eq!(net.count(Service::Ping), 0);
    join_all((0..1000).map(|_| port.ask(2, 4100))).await;
    sleep(Duration::from_secs(10)).await;
    assert!((8..=10).contains(&net.count(Service::Ping)));
    assert_eq!(net.count(Service::Relay), 0);
}

#[tokio::test(start_paused = true)]
async fn an_exited_process_is_reported_at_once_and_its_probes_stop() {
    let net = Net::of(4);
    net.state().ended.insert(2);
    let port = net.port(1);
    let started = Instant::now();
    for _ in 0..100 {
        let error = port.ask(2, 0).await.unwrap_err();
        assert_eq!(error.delivery(), DeliveryState::NotSent);
    }
    assert_eq!(started.elapsed(), Duration::ZERO);
    sleep(Duration::from_secs(5)).await;
    let relayed = net.count(Service::Relay);
    assert!(relayed <= 6, "{relayed}");
    sleep(Duration::from_secs(60)).await;
    assert_eq!(net.count(Service::Relay), relayed);
}

#[tokio::test(start_paused = true)]
async fn a_release_that_cannot_relay_is_rarely_asked() {
    let net = Net::of(3);
    net.state().old.insert(3);
    net.cut(1, 2);
    let error = net.port(1).ask(2, 0).await.unwrap_err();
    assert_eq!(error.delivery(), DeliveryState::NotSent);
    assert_eq!(net.count(Service::Relay), 1);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_answers_others_is_not_reported_as_exited() {
    let net = Net::of(3);
    let port = net.port(1);
    let limit = Duration::from_millis(200);
    net.cut(1, 2);
    assert!(port.routes().answers(&port, NodeId(2), limit).await);
    net.cut(3, 2);
    assert!(!port.routes().answers(&port, NodeId(2), limit).await);
}

#[tokio::test(start_paused = true)]
async fn a_relay_cannot_vouch_for_a_node_that_is_not_admitted() {
    let passed = |id| {
        let passed = ForwardedCall {
            from: caller(id).claim,
            service: Service::Broker,
            body: Bytes::from_static(b"0"),
        };
        answer_passed(&Echo, &Gate, caller(3), passed.encode())
    };
    let decode_response = |answer| decode_response(NodeId(3), NodeId(1), answer);
    assert_eq!(decode_response(passed(65).await).unwrap(), "to 65");
    let refused = decode_response(passed(66).await).unwrap_err();
    assert_eq!(refused.delivery(), DeliveryState::NotSent);
    assert!(refused.to_string().contains("66"), "{refused}");
}
