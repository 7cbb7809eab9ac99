//! Advice for nodes that their cluster rejects, and for nodes that are lost permanently.

use serde_json::json;

use crate::advice::{Shell, between, serve};
use crate::support::{Node, free_address, until};

/// A running node, certificates for two nodes, and the operator's shell.
struct Pair {
    shell: Shell,
    peers: String,
    _first: Node,
}

impl Pair {
    fn new() -> Self {
        let mut shell = Shell::new();
        shell.ok("hark init --dir ca --nodes 2");
        let peer = free_address();
        let first = format!(
            "hark serve --http 127.0.0.1:0 --peer-address {peer} --data first --cluster-dir ca/node-0"
        );
        let first = shell.node(&first);
        shell.server = Some(first.url.clone());
        Self {
            shell,
            peers: format!("--peers {peer}"),
            _first: first,
        }
    }

    fn serve(&self, data: &str, options: &str) -> String {
        format!("{} {} {options}", serve(data), self.peers)
    }

    /// Runs a command that requires confirmation, then retries the suggested confirmed command until it succeeds.
    fn confirmed(&self, line: &str) {
        let printed = self.shell.refused(line);
        let confirmed = between(&printed, "To confirm, run: ", "\n");
        until("it is done", || {
            let answer = self.shell.line(&confirmed);
            let is_done = answer.code == Some(0);
            assert!(is_done || answer.stderr.contains("try again"), "{answer:?}");
            is_done
        });
    }
}

#[test]
fn the_advice_for_a_copied_certificate_or_directory_works() {
    let pair = Pair::new();
    let printed = pair
        .shell
        .refused(&pair.serve("second", "--cluster-dir ca/node-0"));
    assert!(
        printed.contains("choose another --cluster-dir instead"),
        "{printed}"
    );
    let second = pair.serve("second", "--cluster-dir ca/node-1");
    pair.shell.node(&second).stop();

    let printed = pair.shell.refused(&format!("{second} --id 7"));
    let own = between(&printed, "start it with ", ",");
    pair.shell.node(&format!("{second} {own}")).stop();
    pair.shell.ok("cp -r second old");
    pair.shell.node(&second).stop();
    let old = pair.serve("old", "--cluster-dir ca/node-1");
    let printed = pair.shell.refused(&old);
    pair.confirmed(&between(&printed, "or run `", "`"));
    pair.shell.ok("rm -r old");
    let id = between(&printed, "empty this one and start it with ", "\n");
    let replaced = pair.shell.node(&format!("{old} {id}"));
    assert_eq!(replaced.banner["id"], json!(1));
}

#[test]
fn the_advice_for_a_permanently_lost_node_works() {
    let pair = Pair::new();
    let second = pair.serve("second", "--cluster-dir ca/node-1");
    let node = pair.shell.node(&second);
    pair.shell.ok("hark topic create new --mode gossip");
    // Kill the node, so that the cluster cannot know its last accepted messages.
    drop(node);
    until("the cluster notices", || {
        pair.shell.ok("hark node list").contains(" down ")
    });
    let printed = pair.shell.ok("hark topic mode new gossip");
    assert!(!printed.contains("is down"), "{printed}");
    let printed = pair.shell.ok("hark topic mode new leader");
    assert!(
        printed.contains("the offsets of its partition jump"),
        "{printed}"
    );
    pair.confirmed("hark node remove 1 --lose-partitions");
    let printed = pair.shell.refused(&second);
    assert!(
        printed.contains("choose another --id and an empty directory for --data"),
        "{printed}"
    );
    assert!(
        printed.contains("another --cluster-dir if its certificate names the id"),
        "{printed}"
    );
    pair.shell.ok("hark init --dir ca --ids 2");
    let next = pair.serve("third", "--cluster-dir ca/node-2 --id 2");
    assert_eq!(pair.shell.node(&next).banner["id"], json!(2));
}
