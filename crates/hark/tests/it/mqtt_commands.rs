//! `hark mqtt`, with Mosquitto's clients as the devices.

use std::process::Command;

use serde_json::{Value, json};
use test_support::{has_programs, program};

use crate::support::{Node, Running, holds, node, run, until};

const CLIENTS: [&str; 2] = ["mosquitto_pub", "mosquitto_sub"];

fn client(name: &str, node: &Node, args: &str) -> Command {
    let (host, port) = node.address().rsplit_once(':').unwrap();
    let mut command = program(name);
    command.args(["-h", host, "-p", port, "-q", "1"]);
    command.args(args.split_whitespace());
    command
}

fn publish(node: &Node, args: &str) {
    run(&mut client("mosquitto_pub", node, args)).exits(0);
}

/// Returns one field of each entry of a list.
fn column(list: &Value, field: &str) -> Value {
    let entries = list.as_array().unwrap().iter();
    entries.map(|it| it[field].clone()).collect()
}

#[test]
fn a_node_without_mqtt_clients_has_empty_lists() {
    let (data, node) = node();
    let sessions = json!({"sessions": [], "unavailable": []});
    assert_eq!(node.json("mqtt sessions"), sessions);
    let retained = json!({"messages": [], "unavailable": []});
    assert_eq!(node.json("mqtt retained"), retained);
    node.run("mqtt describe a").warns("no MQTT session");
    node.run("mqtt delete a").warns("no MQTT session");
    node.run("mqtt sessions --max 0")
        .warns("between 1 and 1000");
    node.run("mqtt retained a#").warns("fill a whole level");
    node.stop();
    assert!(!holds(data.path(), "__hark_mqtt"));
}

#[test]
fn sessions_are_listed_described_and_deleted() {
    if !has_programs(&CLIENTS) {
        return;
    }
    let (_data, node) = node();
    for id in ["pump/1", "pump/ü?&", "pump", "valve"] {
        let args = format!("-c -E -t plant/# -i {id}");
        run(&mut client("mosquitto_sub", &node, &args)).exits(0);
    }
    let ids = |options: &str| {
        let page = node.json(&format!("mqtt sessions {options}"));
        (column(&page["sessions"], "client_id"), page["next"].clone())
    };
    let first = (json!(["pump", "pump/1"]), json!("pump/1"));
    assert_eq!(ids("--prefix pump --max 2"), first);
    let rest = (json!(["pump/ü?&"]), Value::Null);
    assert_eq!(ids("--prefix pump --after pump/1"), rest);

    until("the client is offline", || {
        node.json("mqtt describe pump/ü?&")["session"]["online"] == false
    });
    publish(&node, "-t plant/1 -m 21");
    let session = node.json("mqtt describe pump/ü?&");
    assert_eq!(
        session["subscriptions"],
        json!([{"filter": "plant/#", "qos": 1}])
    );
    assert_eq!(session["topics"], json!([{"topic": "mqtt", "lag": 1}]));
    node.run("mqtt describe pump/1").prints("plant/#");

    let deleted = json!({"deleted": "pump/ü?&", "confirmed": true});
    assert_eq!(node.json("mqtt delete pump/ü?&"), deleted);
    assert_eq!(ids("--prefix pump/").0, json!(["pump/1"]));
}

#[test]
fn deleting_a_connected_session_publishes_no_will() {
    if !has_programs(&CLIENTS) {
        return;
    }
    for options in ["", "--default-mode gossip"] {
        let data = test_support::memory_dir().unwrap();
        let node = Node::start(data.path(), options);
        publish(&node, "-r -t plant/1 -m ready");
        let args = "-V 5 -c -i pump -t plant/# --will-topic gone --will-payload x --will-retain";
        let mut device = Running::start(&mut client("mosquitto_sub", &node, args));
        device.until_printed("ready");
        assert_eq!(node.json("mqtt describe pump")["will_topic"], "gone");
        assert_eq!(node.json("mqtt delete pump")["confirmed"], true);
        // A client that connects again gets the retained message again.
        until("the client has lost its connection", || {
            device.lines().len() > 1 || device.process.0.try_wait().unwrap().is_some()
        });
        let retained = node.json("mqtt retained");
        assert_eq!(column(&retained["messages"], "name"), json!(["plant/1"]));
    }
}

#[test]
fn retained_messages_are_listed_by_filter_and_page() {
    if !has_programs(&CLIENTS) {
        return;
    }
    let (_data, node) = node();
    for name in ["plant/1/temp", "plant/2/temp", "plant/2/flow", "yard"] {
        publish(&node, &format!("-r -t {name} -m 21"));
    }
    publish(&node, "-r -t plant/1/temp -n");
    let cases = [
        ("", json!(["plant/2/flow", "plant/2/temp", "yard"])),
        ("plant/+/temp", json!(["plant/2/temp"])),
        ("--max 1", json!(["plant/2/flow"])),
        ("--after plant/2/temp", json!(["yard"])),
        ("yard --after a", json!(["yard"])),
    ];
    for (options, expected) in cases {
        let page = node.json(&format!("mqtt retained {options}"));
        assert_eq!(column(&page["messages"], "name"), expected, "{options}");
    }
    node.run("mqtt retained --max 1")
        .warns("--after=plant/2/flow");
}
