//! A cluster that encrypts its records keeps them off nodes that do not.

use std::fs;

use serde_json::{Value, json};

use super::{Shell, between, serve};
use crate::forming::free;
use crate::support::{Node, Process, free_address, holds, until};

const SECRET: &str = "CARD-4711";
const KEY: &str = "--encryption-key-file 'our key'";

fn shell_with_key() -> Shell {
    let shell = Shell::new();
    shell.ok(&format!("umask 077; echo 1:{} >'our key'", "ab".repeat(32)));
    shell
}

/// Starts a cluster of one node that has stored [`SECRET`]. Also returns the option that joins it.
fn founder(shell: &mut Shell, options: &str) -> (Node, String) {
    let node = shell.node(&format!("{} {options}", serve("first")));
    shell.server = Some(node.url.clone());
    shell.ok(&format!("hark pub cards {SECRET}"));
    let peers = format!("--peers {}", node.peer());
    (node, peers)
}

fn until_replicated(node: &Node) {
    until("a message has two copies", || {
        let topic = node.json("topic describe cards");
        topic["partitions"][0]["isr"].as_array().unwrap().len() == 2
    });
}

fn encrypted(node: &Node) -> Value {
    let status = node.json("status");
    let nodes = status["nodes"].as_array().unwrap().iter();
    nodes.map(|it| it["encrypted"].clone()).collect()
}

fn warns(node: &Node) -> bool {
    let status = node.json("status");
    status["warnings"].to_string().contains("in the clear on")
}

#[test]
fn node_add_prints_the_key_and_the_other_settings_of_the_cluster() {
    let mut shell = shell_with_key();
    let options = format!("{KEY} --store sqlite --retention 2d --allow-host '*.example.com'");
    let (first, _) = founder(&mut shell, &options);
    let printed = shell.ok("hark node add");
    let added = shell.node(&format!(
        "hark serve{}",
        between(&printed, "  hark serve", "\n")
    ));
    until_replicated(&first);
    assert!(!holds(&shell.at("hark-data-1"), SECRET));
    assert_eq!(encrypted(&first), json!([true, true]));
    let settings = |node: &Node| node.json("status")["shared_settings"].clone();
    assert_eq!(settings(&first).as_array().unwrap().len(), 5);
    assert_eq!(settings(&added), settings(&first));

    let remote = shell.ok("hark node add --host b.example");
    assert!(
        between(&remote, "needs these files: ", "\n").ends_with("our key."),
        "{remote}"
    );
}

#[test]
fn a_node_without_a_key_is_refused_and_joins_once_it_has_one() {
    let mut shell = shell_with_key();
    let (first, peers) = founder(&mut shell, KEY);
    let second = format!("{} {peers}", serve("second"));
    let refusal = shell.refused(&second);
    assert!(refusal.contains("--encryption-key-file"), "{refusal}");
    assert_eq!(encrypted(&first), json!([true]));

    let second_node = shell.node(&format!("{second} {KEY}"));
    until_replicated(&first);
    assert!(!holds(&shell.at("second"), SECRET));

    // A start without the key fails before the cluster hears of it.
    second_node.stop();
    shell.refused(&second);
    assert_eq!(encrypted(&first), json!([true, true]));
}

/// A member of an earlier release registers any node. That leaves a member without a store, as this test does.
#[test]
fn a_registered_node_creates_no_store_without_a_key() {
    let mut shell = shell_with_key();
    let (_first, peers) = founder(&mut shell, KEY);
    let second = format!("{} {peers}", serve("second"));
    shell.node(&format!("{second} --allow-unencrypted")).stop();
    fs::remove_file(shell.at("second/ENGINE")).unwrap();
    let refusal = shell.refused(&second);
    assert!(refusal.contains("--encryption-key-file"), "{refusal}");
}

#[test]
fn the_operator_can_allow_a_node_without_a_key() {
    let mut shell = shell_with_key();
    let (first, peers) = founder(&mut shell, KEY);
    let second = shell.node(&format!("{} {peers} --allow-unencrypted", serve("second")));
    until_replicated(&first);
    assert!(holds(&shell.at("second"), SECRET));
    assert_eq!(encrypted(&first), json!([true, false]));
    assert!(!warns(&first));
    assert!(second.ok("node add").contains("HARK_STORAGE_KEY"));
}

#[test]
fn a_cluster_that_moves_to_encryption_keeps_running_with_a_warning() {
    let shell = shell_with_key();
    let address = free_address();
    let first = format!("hark serve --http 127.0.0.1:0 --peer-address {address} --data first");
    let plain = shell.node(&first);
    plain.ok(&format!("pub cards {SECRET}"));
    assert!(!warns(&plain));
    let second = shell.node(&format!("{} --peers {address} {KEY}", serve("second")));
    assert!(warns(&second));
    until_replicated(&plain);

    plain.stop();
    let plain = shell.node(&first);
    assert!(warns(&plain));
    plain.stop();
    assert!(!warns(&shell.node(&format!("{first} --allow-unencrypted"))));
}

#[test]
fn a_node_without_a_key_does_not_found_a_cluster_for_peers_that_have_one() {
    let shell = shell_with_key();
    let addresses = free(2);
    let serve = |id: usize| {
        let own = addresses[id];
        let other = addresses[1 - id];
        format!(
            "hark serve --id {id} --data d{id} --http 127.0.0.1:0 --peer-address {own} --peers {other}"
        )
    };
    let mut waiting = shell.command(&format!("exec {} {KEY} 2>/dev/null", serve(1)));
    let _waiting = Process(waiting.spawn().unwrap());
    let refusal = shell.refused(&serve(0));
    assert!(refusal.contains("in the clear"), "{refusal}");
    let founder = shell.node(&format!("{} {KEY}", serve(0)));
    until("both are members", || {
        encrypted(&founder) == json!([true, true])
    });
}
