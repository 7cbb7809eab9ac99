//! Whether the cluster still agrees without this node. To recover beside a live majority would make two
//! clusters of one.

use std::time::Duration;

use catalog::Node;
use client::{Client, Request};
use control::Survivor;
use futures_util::future::join_all;
use http_api::StatusAnswer;
use terminal::exit::{Exit, Failure, Outcome};
use terminal::output;

/// How long a node has to tell how it is.
const ANSWER: Duration = Duration::from_secs(2);

/// Asks every other node of the catalog where clients reach it. One that cannot be reached from here
/// says nothing.
///
/// # Errors
/// When one answers as the controller, which needs a majority.
pub(super) async fn check(survivor: &Survivor) -> Outcome {
    let member = survivor.member();
    let cluster = member.cluster.to_string();
    let others = survivor.catalog().nodes();
    let others = others.filter(|node| node.id != member.raft_id.node());
    for (node, status) in join_all(others.map(|node| ask(node))).await {
        let Some(status) = status.filter(|it| it.cluster.cluster.as_ref() == Some(&cluster)) else {
            continue;
        };
        let there = &node.addresses.http;
        if status.cluster.controller == Some(status.cluster.id) {
            let why = format!(
                "node {} at {there} is the controller: a majority of the voters is alive, and the cluster \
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

async fn ask(node: &Node) -> (&Node, Option<StatusAnswer>) {
    let Ok(client) = Client::new(&node.addresses.http.as_str().into()) else {
        return (node, None);
    };
    let request = Request::get(&["status"]);
    let answer = tokio::time::timeout(ANSWER, client.ask(&request)).await;
    (node, answer.ok().and_then(Result::ok))
}
