//! A node that was down when a token was revoked.

use super::secured::PASSWORD;
use crate::fixtures::{Cluster, http, run};
use crate::{DEADLINE, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_node_refuses_a_token_that_was_revoked_while_it_was_down() {
    let mut cluster = Cluster::form(3).await;
    let url = cluster.nodes[1].url();
    let returning = cluster.nodes[0].url();
    run(&url, "user add root --admin --password-file -")
        .input(PASSWORD)
        .ok();
    let root = |words: &str| run(&url, words).login("root", PASSWORD).ok();
    let http = http();
    let status = async |token: &str| {
        let request = http.get(format!("{returning}/topics")).bearer_auth(token);
        request.send().await.map_or(0, |it| it.status().as_u16())
    };
    for _ in 0..3 {
        let token = root("token add ci");
        until("it works", async || status(token.trim()).await == 200).await;
        cluster.node(0).stop().await.unwrap();
        root("token revoke ci");
        cluster.node(0).start().unwrap();
        // Poll without sleeping: the window between listening and catching up is only a few milliseconds.
        let refused = async {
            loop {
                match status(token.trim()).await {
                    401 => break,
                    other => assert_ne!(other, 200),
                }
            }
        };
        tokio::time::timeout(DEADLINE, refused).await.unwrap();
    }
}
