//! Checks that the cluster has really lost its majority. Recovering while a majority is still alive would cause a split
//! brain.

use std::time::Duration;

use catalog::Node;
use control::StoppedNode;
use futures_util::future::join_all;
use hark_client::{Access, CallError, Client, Request};
use http_api::{HealthAnswer, StatusAnswer};
use terminal::exit::{Failure, Outcome};
use terminal::output;

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

enum ProbeResult {
    /// The node is unreachable, or is a member of another cluster.
    Absent,
    Running,
    Controller,
    /// The node's status could not be read because that requires a login. But the node is ready, which implies that it
    /// has a majority.
    Ready,
    /// The node is running, but this client's TLS settings do not allow a request to it.
    Closed,
}

/// Probes every other hub in the catalog, ignoring unreachable ones. Fails if a response implies a live majority, or
/// if TLS prevents querying a running node.
pub(super) async fn check(survivor: &StoppedNode, access: &Access) -> Outcome {
    let member = survivor.member();
    let cluster = member.cluster.to_string();
    let others = survivor
        .catalog()
        .hubs()
        .filter(|node| node.id != member.raft_id.node());

    for (node, state) in join_all(others.map(|node| probe(node, &cluster, access))).await {
        let there = &node.addresses.http;
        let proof = match state {
            ProbeResult::Absent => continue,
            ProbeResult::Controller => Some("is the controller"),
            ProbeResult::Ready => Some("is ready"),
            ProbeResult::Running => None,
            ProbeResult::Closed => {
                let why = format!(
                    "node {} at {there} is still running, and checking it for a majority requires TLS: stop it, or \
                     give --ca FILE",
                    node.id
                );
                return Err(Failure::refused(why));
            }
        };

        if let Some(proof) = proof {
            let why = format!(
                "node {} at {there} {proof}: a majority of the voters is alive, and the cluster \
                 needs no recovery. Start this node with `hark serve`",
                node.id
            );
            return Err(Failure::refused(why));
        }

        output::note(&format!(
            "node {} at {there} still runs; stop it before the recovery",
            node.id
        ));
    }

    Ok(())
}

async fn probe<'a>(node: &'a Node, cluster: &str, access: &Access) -> (&'a Node, ProbeResult) {
    let Ok(client) = Client::with_access(&node.addresses.http.as_str().into(), access.clone())
    else {
        return (node, ProbeResult::Absent);
    };
    let state = tokio::time::timeout(PROBE_TIMEOUT, state(&client, cluster)).await;
    (node, state.unwrap_or(ProbeResult::Absent))
}

async fn state(client: &Client, cluster: &str) -> ProbeResult {
    match client.ask::<StatusAnswer>(&Request::get(&["status"])).await {
        Ok(StatusAnswer { cluster: it, .. }) if it.cluster.as_deref() != Some(cluster) => {
            ProbeResult::Absent
        }
        Ok(StatusAnswer { cluster: it, .. }) if it.controller == Some(it.id) => {
            ProbeResult::Controller
        }
        Ok(_) => ProbeResult::Running,
        Err(error) if error.is_about_login() => {
            let ready = client.ask::<HealthAnswer>(&Request::get(&["readyz"])).await;
            ready.map_or(ProbeResult::Running, |_| ProbeResult::Ready)
        }
        Err(error) if error.code() == Some(model::ErrorCode::TlsRequired) => ProbeResult::Closed,
        Err(CallError::Insecure(_)) => ProbeResult::Closed,
        Err(_) => ProbeResult::Absent,
    }
}
