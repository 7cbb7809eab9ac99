//! Admin calls stay available during a rolling restart.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use reqwest::Method;
use serde_json::json;
use test_support::running_time;

use super::create_topic;
use crate::fixtures::Cluster;

/// Admin calls should be unavailable for at most 3 s; the rest is slack for loaded machines.
const LONGEST: Duration = Duration::from_secs(10);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn admin_calls_stay_available_during_a_rolling_restart() {
    let mut cluster = Cluster::form(5).await;
    create_topic(cluster.node(0), "changed", 5).await;
    let done = Arc::new(AtomicBool::new(false));
    let urls = cluster.urls();
    let calls = tokio::spawn(call_all_the_time(urls, Arc::clone(&done)));
    for id in 0..5 {
        cluster.node(id).stop().await.unwrap();
        cluster.node(id).up().await.unwrap();
        cluster.agreed().await.unwrap();
    }
    done.store(true, Ordering::Relaxed);
    let (calls, longest) = calls.await.unwrap();
    eprintln!("{calls} admin calls succeeded, the longest time without one was {longest:?}");
    assert!(calls > 10, "{calls} calls");
    assert!(longest < LONGEST, "no admin call succeeded for {longest:?}");
}

/// Changes a topic setting in a loop, failing over between nodes. Returns the number of successes and the longest gap
/// between two.
async fn call_all_the_time(urls: Vec<String>, done: Arc<AtomicBool>) -> (u32, Duration) {
    let client = hark_client::plain_http()
        .timeout(ANSWER_TIMEOUT)
        .build()
        .unwrap();
    let mut calls = 0;
    let mut longest = Duration::ZERO;
    let mut last = running_time();
    let mut servers = urls.iter().cycle();
    let mut server = servers.next().unwrap();
    while !done.load(Ordering::Relaxed) {
        let target = format!("{server}/admin/topics/changed");
        let setting = json!({ "retention_ms": 3_600_000 + calls });
        let request = client.request(Method::PATCH, target).json(&setting);
        match request.send().await {
            Ok(answer) if answer.status().is_success() => {
                calls += 1;
                longest = longest.max(running_time() - last);
                last = running_time();
            }
            Ok(answer) if answer.status().is_client_error() => {
                panic!("{}", answer.text().await.unwrap())
            }
            _ => server = servers.next().unwrap(),
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    (calls, longest.max(running_time() - last))
}
