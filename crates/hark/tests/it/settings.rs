//! A command that changes something prints the state after its change, whichever node it is sent to.

use serde_json::Value;

use crate::names::cluster;

/// Lines of `COMMAND | POINTER | VALUE`: the JSON value that the command prints at the pointer. They run in order.
const CHANGES: &str = r#"
topic create t | /replication_factor | 3
topic config t --rf 2 | /replication_factor | 2
topic config t | /effective/min_isr | 1
topic config t --rf 1 | /replication_factor | 1
topic config t --rf default | /effective/min_isr | 2
topic config t --min-isr 3 | /effective/min_isr | 3
topic config t --min-isr default | /effective/min_isr | 2
topic config t --retention 1s | /effective/retention_ms | 1000
topic config t --cleanup compact | /effective/cleanup | "compact"
topic config t -p 2 --rf 2 | /replication_factor | 2
topic config t -p 3 --min-isr 2 | /effective/min_isr | 2
topic config t -p 4 | /partitions/3/partition | 3
topic config t --cleanup delete --min-isr 1 | /effective/min_isr | 1
topic mode t gossip | /replication_factor | 2
topic config t --rf 1 | /replication_factor | 1
topic config t --rf 3 --retention 2s | /replication_factor | 3
topic mode t leader | /effective/retention_ms | 2000
group create q --queue --max-attempts 2 | /queue/config/max_attempts | 2
group config q --max-attempts 3 | /queue/config/max_attempts | 3
group config q --paused true | /queue/config/paused | true
node drain C | /nodes/2/state | "draining"
node activate C | /nodes/2/state | "active"
node drain B | /nodes/1/state | "draining"
node activate B | /nodes/1/state | "active"
"#;

#[test]
fn each_change_is_shown_in_its_own_response() {
    let (_directory, nodes) = cluster();
    let mut node = &nodes[0];
    for (turn, line) in CHANGES.trim().lines().enumerate() {
        let [command, pointer, expected] = Vec::from_iter(line.split(" | ")).try_into().unwrap();
        let expected: Value = serde_json::from_str(expected).unwrap();
        // A command without a change reads from the node that made the last one.
        if command != "topic config t" {
            node = &nodes[turn % nodes.len()];
        }
        let shown = node.json(command);
        assert_eq!(
            shown.pointer(pointer),
            Some(&expected),
            "{command}: {shown}"
        );
    }
}

#[test]
fn a_refused_change_changes_nothing() {
    let (_directory, nodes) = cluster();
    let node = &nodes[1];
    let created = node.json("topic create t --min-isr 3");
    for options in ["--rf 4", "--min-isr 4", "--rf 2"] {
        node.run(&format!("topic config t -p 2 {options}")).exits(5);
        assert_eq!(node.json("topic config t")["id"], created["id"]);
    }
}
