//! Whether the cluster still agrees without this node. To recover beside a live majority would make two
//! clusters of one.

use std::time::Duration;

use catalog::Node;
use control::Survivor;
use futures_util::future::join_all;
use hark_client::{Access, CallError, Client, Request};
use http_api::{HealthAnswer, StatusAnswer};
use terminal::exit::{Exit, Failure, Outcome};
use terminal::output;

/// How long a node has to tell how it is.
const ANSWER: Duration = Duration::from_secs(2);

/// What another node says of itself.
enum State {
    /// Nothing, or it is of another cluster.
    Absent,
    Runs,
    Controls,
    /// It shows no status to this client, but is ready, which needs a majority.
    Ready,
    /// It runs, and speaks to this client over no connection that both accept.
    Closed,
}

/// Asks every other node of the catalog where clients reach it. One that cannot be reached from here
/// says nothing.
///
/// # Errors
/// When one answers as the controller, which needs a majority.
pub(super) async fn check(survivor: &Survivor, access: &Access) -> Outcome {
    let member = survivor.member();
    let cluster = member.cluster.to_string();
    let others = survivor.catalog().nodes();
    let others = others.filter(|node| node.id != member.raft_id.node());
    for (node, state) in join_all(others.map(|node| ask(node, &cluster, access))).await {
        let there = &node.addresses.http;
        let proof = match state {
            State::Absent => continue,
            State::Controls => Some("is the controller"),
            State::Ready => Some("is ready"),
            State::Runs => None,
            State::Closed => {
                let why = format!(
                    "node {} at {there} still runs, and says only over TLS whether a majority is alive: stop it, or \
                     give --ca FILE",
                    node.id
                );
                return Err(Failure::new(Exit::Refused, why));
            }
        };
        if let Some(proof) = proof {
            let why = format!(
                "node {} at {there} {proof}: a majority of the voters is alive, and the cluster \
                 needs no recovery. Start this node with `hark serve`",
                node.id
            );
            return Err(Failure::new(Exit::Refused, why));
        }
        output::note(&format!(
            "node {} at {there} still runs; stop it before the recovery",
            node.id
        ));
    }
    Ok(())
}

async fn ask<'a>(node: &'a Node, cluster: &str, access: &Access) -> (&'a Node, State) {
    let Ok(client) = Client::with_access(&node.addresses.http.as_str().into(), access.clone())
    else {
        return (node, State::Absent);
    };
    let state = tokio::time::timeout(ANSWER, state(&client, cluster)).await;
    (node, state.unwrap_or(State::Absent))
}

async fn state(client: &Client, cluster: &str) -> State {
    match client.ask::<StatusAnswer>(&Request::get(&["status"])).await {
        Ok(StatusAnswer { cluster: it, .. }) if it.cluster.as_deref() != Some(cluster) => {
            State::Absent
        }
        Ok(StatusAnswer { cluster: it, .. }) if it.controller == Some(it.id) => State::Controls,
        Ok(_) => State::Runs,
        Err(error) if error.is_about_login() => {
            let ready = client.ask::<HealthAnswer>(&Request::get(&["readyz"])).await;
            ready.map_or(State::Runs, |_| State::Ready)
        }
        Err(error) if error.code() == Some(model::ErrorCode::TlsRequired) => State::Closed,
        Err(CallError::Insecure(_)) => State::Closed,
        Err(_) => State::Absent,
    }
}
