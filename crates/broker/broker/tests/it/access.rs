//! Authorization: changes sent through a node with a stale catalog, and the topics that a client may see or create.

use std::sync::Arc;
use std::time::Duration;

use broker::{
    Acks, Broker, Caller, Client, GroupPollRequest, LoginOptions, NewTopic, NodeChange, NodeState,
    Publish, ReadStart, ReplicationChanges, TopicChanges, UserChanges,
};
use login::{AclEntry, Effect, LoginProof, Token, parse_operation, parse_pattern};
use model::{ErrorCode, Mode, NodeId, Offset, PartitionIndex, Record};
use test_broker::options;

use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub};
use crate::fixtures::{assert_mentions, group_poll, subscription, topic};

const STALE: NodeId = NodeId(1);
const CHANGES: usize = 19;

/// Parses `EFFECT PRINCIPAL OPERATION KIND [NAME]`.
pub(crate) fn rule(text: &str) -> AclEntry {
    let words: Vec<_> = text.split(' ').collect();
    AclEntry {
        effect: if words[0] == "allow" {
            Effect::Allow
        } else {
            Effect::Deny
        },
        principal: words[1].to_owned(),
        operation: parse_operation(words[2]).unwrap(),
        resource: parse_pattern(words[3], words.get(4).map(|it| (*it).to_owned())).unwrap(),
    }
}

fn role(is_admin: bool) -> UserChanges {
    UserChanges {
        password: None,
        is_admin: Some(is_admin),
    }
}

fn message(name: &str) -> Publish {
    Publish::new(&topic(name), vec![Record::default()])
}

/// Adds the user ann, as an administrator if `rules` is empty, and logs in with her token at `node`.
pub(crate) async fn ann(owner: &Broker, node: &Broker, rules: &[&str]) -> Client {
    owner.add_user("root", role(true)).await.unwrap();
    owner.add_user("ann", role(rules.is_empty())).await.unwrap();
    for text in rules {
        owner.add_rule(&rule(text)).await.unwrap();
    }
    let (_, token) = owner.add_token("ann", "ci", None).await.unwrap();
    let proof = LoginProof::Token(Token::parse(token.exposed()).unwrap());
    let anonymous = node.client(LoginOptions::default());
    let principal = anonymous.recognise(&proof, None).unwrap();
    anonymous.for_caller(Caller {
        principal,
        ..Caller::default()
    })
}

/// Requests change `number` of the [`CHANGES`] that clients can make. Returns the fault if it fails.
async fn change(client: &Client, number: usize) -> Option<ErrorCode> {
    macro_rules! fault {
        ($call:expr) => {
            $call.await.err().map(|error| error.code())
        };
    }
    let name = &topic("t");
    let any_rule = &rule("allow eve all cluster");
    let retention = TopicChanges {
        retention: Some(Some(Duration::from_secs(1))),
        ..TopicChanges::default()
    };
    let copies = ReplicationChanges {
        copies: Some(Some(1)),
        in_sync_min: None,
    };
    match number {
        0 => fault!(client.delete_topic(name)),
        1 => fault!(client.create_topic(NewTopic::named(topic("new")))),
        2 => fault!(client.publish(message("new"), Acks::Usual)),
        3 => fault!(client.new_producer_for(&topic("new"))),
        4 => fault!(client.configure_topic(name, retention)),
        5 => fault!(client.configure_copies(name, copies)),
        6 => fault!(client.set_compaction(name, true)),
        7 => fault!(client.switch_mode(name, Mode::Gossip, None)),
        8 => fault!(client.repartition(name, 3)),
        9 => fault!(client.change_node(NodeId(0), NodeChange::State(NodeState::Draining))),
        10 => fault!(client.add_user("eve", role(true))),
        11 => fault!(client.change_user("root", role(false))),
        12 => fault!(client.delete_user("root", true)),
        13 => fault!(client.add_token("root", "stolen", None)),
        14 => fault!(client.add_rule(any_rule)),
        15 => fault!(client.delete_records(name, PartitionIndex(0), Offset::ZERO)),
        16 => fault!(client.delete_group("g")),
        17 => fault!(client.reset_group("g", name, &ReadStart::Latest)),
        _ => fault!(client.subscribe_node(std::slice::from_ref(name), None, true)),
    }
}

/// Starts two nodes with the topic `t`.
async fn cluster() -> (Arc<Hub>, Vec<ClusterNode>) {
    let (hub, nodes) = Hub::of(2).await;
    nodes[0].publish(message("t"), Acks::All).await.unwrap();
    (hub, nodes)
}

#[tokio::test(start_paused = true)]
async fn a_stale_node_rejects_every_change_after_a_right_is_revoked() {
    let (hub, nodes) = cluster().await;
    let owner = &nodes[0].broker;
    let everything = [
        "allow ann all cluster",
        "allow ann all topic *",
        "allow ann all group *",
    ];
    let client = ann(owner, &nodes[1].broker, &everything).await;
    client.add_user("bob", role(false)).await.unwrap();
    assert!(hub.catalog().version() >= 11);
    let denials = everything.map(|it| rule(&it.replace("allow ann", "deny *")));
    for number in 0..CHANGES {
        hub.set_stale(STALE, true);
        for denial in &denials {
            owner.add_rule(denial).await.unwrap();
        }
        let before = (owner.topic_names(), owner.users(), owner.rules());
        assert_eq!(
            change(&client, number).await,
            Some(ErrorCode::NotAuthorized),
            "{number}"
        );
        assert_eq!((owner.topic_names(), owner.users(), owner.rules()), before);
        hub.set_stale(STALE, false);
        for denial in &denials {
            owner.remove_rule(denial).await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn every_way_to_lose_a_right_stops_a_change_through_a_stale_node() {
    for ending in ["deleted", "revoked", "demoted", "first user"] {
        let (hub, nodes) = cluster().await;
        let owner = &nodes[0].broker;
        let mut client = nodes[1].client(LoginOptions::default());
        if ending != "first user" {
            client = ann(owner, &nodes[1].broker, &[]).await;
            client.add_user("bob", role(false)).await.unwrap();
        }
        hub.set_stale(STALE, true);
        match ending {
            "deleted" => owner.delete_user("ann", false).await,
            "revoked" => owner.revoke_token("ann", "ci").await,
            "demoted" => owner.change_user("ann", role(false)).await.map(drop),
            _ => owner.add_user("root", role(true)).await.map(drop),
        }
        .unwrap();
        let expected = if ending == "demoted" {
            ErrorCode::NotAuthorized
        } else {
            ErrorCode::NotAuthenticated
        };
        assert_eq!(change(&client, 0).await, Some(expected), "{ending}");
        assert_eq!(owner.topic_names(), [topic("t")]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_unrelated_account_change_does_not_fail_a_request_through_a_stale_node() {
    let (hub, nodes) = cluster().await;
    let client = ann(&nodes[0].broker, &nodes[1].broker, &[]).await;
    client.add_user("bob", role(false)).await.unwrap();
    hub.set_stale(STALE, true);
    nodes[0].add_token("ann", "second", None).await.unwrap();
    assert_eq!(change(&client, 0).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_change_without_logins_does_not_raise_the_catalog_version() {
    let (hub, nodes) = cluster().await;
    let client = nodes[1].client(LoginOptions::default());
    assert_eq!(change(&client, 1).await, None);
    assert!(hub.catalog().version() <= 9);
}

#[tokio::test(start_paused = true)]
async fn deleting_records_fails_if_no_majority_confirms_the_right() {
    let (hub, nodes) = cluster().await;
    let client = ann(&nodes[0].broker, &nodes[1].broker, &[]).await;
    hub.cut(STALE, true);
    let name = topic("t");
    let refusal = client.delete_records(&name, PartitionIndex(0), Offset::ZERO);
    assert_mentions(refusal.await.unwrap_err(), "cannot confirm");
}

#[tokio::test(start_paused = true)]
async fn a_denial_of_create_stops_publishes_from_creating_topics() {
    for (mode, denial) in [
        (Mode::Leader, "deny ann create topic n*"),
        (Mode::Leader, "deny * create cluster"),
        (Mode::Gossip, "deny ann admin topic new"),
    ] {
        let hub = Hub::new(1);
        hub.register(STALE);
        let mut options = options();
        options.default_mode = mode;
        let node = hub.start(STALE, options).await;
        let owner = &node.broker;
        owner.publish(message("t"), Acks::All).await.unwrap();
        let client = ann(owner, owner, &["allow ann write topic *", denial]).await;
        client.publish(message("t"), Acks::All).await.unwrap();
        // A gossip topic can be created without a majority too.
        for is_cut in [false, mode == Mode::Gossip] {
            hub.cut(STALE, is_cut);
            for number in [2, 3] {
                assert_eq!(
                    change(&client, number).await,
                    Some(ErrorCode::NotAuthorized),
                    "{denial}"
                );
            }
        }
        assert_eq!(owner.topic_names(), [topic("t")]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_shared_consumer_name_and_a_foreign_cursor_reveal_no_hidden_topic() {
    let (_hub, nodes) = Hub::of(1).await;
    let owner = &nodes[0].broker;
    let rules = ["allow ann read topic news", "allow ann read group g"];
    let client = ann(owner, owner, &rules).await;
    let poll = |name| GroupPollRequest {
        wait: Duration::from_secs(30),
        ..group_poll(&topic(name), "one")
    };
    for topic in ["news", "hidden"] {
        owner.publish(message(topic), Acks::All).await.unwrap();
    }
    let cursor = owner.poll_group(poll("hidden")).await.polled.cursor;
    let polled = client.poll_group(poll("news")).await;
    let subscribed = client.group_subscribe(subscription("g", &[&topic("news")]));
    for assignment in [polled.assignment, subscribed.await.unwrap()] {
        let topics = assignment.partitions.into_iter().map(|(topic, _)| topic);
        assert_eq!(Vec::from_iter(topics), [topic("news")]);
    }
    let refusal = client.try_commit("g", None, cursor).await.unwrap_err();
    assert!(refusal.code() == ErrorCode::NotAuthorized && !refusal.to_string().contains("hidden"));
}

#[tokio::test(start_paused = true)]
async fn the_first_valid_rule_for_mqtt_names_raises_the_version() {
    let (hub, nodes) = cluster().await;
    let owner = &nodes[0].broker;
    let invalid = owner.add_rule(&rule("allow * read mqtt a/%c")).await;
    assert!(invalid.is_err() && hub.catalog().version() < catalog::VERSION_OF_MQTT);
    let client = ann(owner, owner, &["allow * all mqtt #"]).await;
    assert_eq!(hub.catalog().version(), catalog::VERSION_OF_MQTT);
    let denied = client.create_topic(NewTopic::named(topic("mqtt"))).await;
    assert_eq!(denied.unwrap_err().code(), ErrorCode::NotAuthorized);
}

#[tokio::test(start_paused = true)]
async fn a_claim_of_mqtt_names_needs_alter_on_the_cluster() {
    let (hub, nodes) = cluster().await;
    let owner = &nodes[0].broker;
    let claim = |name: &str, filter: &str| NewTopic {
        mqtt_filter: Some(filter.to_owned()),
        ..NewTopic::named(topic(name))
    };
    let client = ann(owner, owner, &["allow ann all topic *"]).await;
    let denied = client.create_topic(claim("commands", "d/+/cmd")).await;
    assert_eq!(denied.unwrap_err().code(), ErrorCode::NotAuthorized);
    owner
        .add_rule(&rule("allow ann alter cluster"))
        .await
        .unwrap();
    client
        .create_topic(claim("commands", "d+"))
        .await
        .unwrap_err();
    assert!(hub.catalog().version() < catalog::VERSION_OF_MQTT);

    let (one, other) = tokio::join!(
        client.create_topic(claim("commands", "d/+/cmd")),
        nodes[1].broker.create_topic(claim("devices", "d/#")),
    );
    let outcomes = (one, other);
    let ((Ok(created), Err(refused)) | (Err(refused), Ok(created))) = outcomes else {
        panic!("exactly one of two overlapping claims must succeed");
    };
    assert!(
        refused.to_string().contains(created.name.as_str()),
        "{refused}"
    );
    let claims = [(created.name, created.mqtt_filter.unwrap())];
    assert_eq!(hub.catalog().mqtt_claims(), claims);
    assert_eq!(hub.catalog().version(), catalog::VERSION_OF_MQTT);
}
