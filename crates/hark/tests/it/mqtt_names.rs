//! MQTT names in `hark pub`, `hark sub` and `hark mqtt`.

use serde_json::{Value, json};

use crate::support::{Node, Running, lines, node, until};

#[test]
fn names_are_published_retained_and_followed() {
    for options in ["", "--default-mode gossip"] {
        let data = test_support::memory_dir().unwrap();
        let node = Node::start(data.path(), options);
        assert_eq!(node.ok("sub plant/# --until end"), "");
        node.ok("topic create commands --mqtt-filter plant/+/cmd");
        node.ok("pub plant/1/temp 21 --retain");
        let subscriber = Running::start(&mut node.hark("sub plant/#"));
        subscriber.until_printed("plant/1/temp 21");
        node.ok("pub yard/1 elsewhere");
        node.ok("pub plant/1/cmd stop --qos 2 -H unit=s");
        subscriber.until_printed("plant/1/cmd stop");
        let claimed = node.json("last commands");
        assert_eq!(claimed["key"], "plant/1/cmd");
        assert_eq!(claimed["headers"]["unit"], "s");

        node.run_with_input("pub plant/2/flow", &lines(0..2_500))
            .prints("published 2500 messages");
        until("all lines have arrived", || {
            subscriber.lines().len() == 2_502
        });
        let sent = lines(0..2_500);
        let expected = Vec::from_iter(sent.lines().map(|it| format!("plant/2/flow {it}")));
        assert_eq!(subscriber.lines()[2..], expected);
        assert_eq!(node.ok("sub # --until end"), "plant/1/temp 21\n");
        assert_eq!(node.ok("sub # --until end --from latest"), "");
    }
}

#[test]
fn options_for_topics_are_refused_with_names() {
    let (_data, node) = node();
    let rows = [
        ("sub a/# --group g", "$share/GROUP/FILTER"),
        ("sub a/# --from 1h", "only `latest`"),
        ("sub a/# orders", "separate commands"),
        ("sub a/#/b", "comes last"),
        ("sub http://localhost", "invalid value"),
        ("pub a/+ 1", "wildcards"),
        ("pub a/b 1 --key k", "the name is the key"),
        ("pub a/b 1 --delay 1s", "--delay does not work"),
        ("pub orders 1 --retain", "need an MQTT name"),
        ("mqtt delete-sessions --yes", "at least one"),
        ("mqtt delete-retained a/#", "--yes"),
    ];
    for (command, error) in rows {
        node.run(command).exits(2).warns(error);
    }
    assert_eq!(node.json("topic list"), json!({"topics": []}));
}

#[test]
fn retained_messages_are_read_and_deleted() {
    let (_data, node) = node();
    for name in ["plant/1", "plant/1/temp", "plant/2/temp"] {
        node.ok(&format!("pub {name} of-{name} -r"));
    }
    node.ok("pub --mqtt plant whole -r");
    assert_eq!(node.ok("mqtt read plant/1"), "of-plant/1");
    assert_eq!(node.json("mqtt read plant")["topic"], "mqtt.retained");
    node.run("mqtt read plant/+").exits(5).warns("wildcards");
    assert_eq!(
        node.json("mqtt delete-retained plant/+/temp --yes")["deleted"],
        2
    );
    node.ok("mqtt delete-retained plant");
    node.run("mqtt read plant")
        .exits(4)
        .warns("`hark mqtt retained`");
    node.run("mqtt delete-retained plant").exits(4);
    assert_eq!(node.ok("sub # --until end"), "plant/1 of-plant/1\n");
}

#[test]
fn a_subscriber_has_a_session_until_it_exits() {
    let (_data, node) = node();
    node.ok("pub a/b ready -r");
    let subscriber = Running::start(&mut node.hark("sub a/b"));
    subscriber.until_printed("a/b ready");
    let online = || node.json("mqtt sessions --state online")["sessions"].clone();
    until("the subscription is stored", || {
        online()[0]["subscription_count"] == 1
    });
    assert_eq!(
        node.json("mqtt sessions --offline-for 0s")["sessions"],
        json!([])
    );
    drop(subscriber);
    until("the session has ended", || {
        online() == Value::Array(Vec::new())
    });
}
