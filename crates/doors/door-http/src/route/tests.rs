//! The table, the committed description and the JSON shapes agree.

use std::collections::BTreeSet;

use http_api::*;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::*;

fn description() -> Value {
    serde_json::from_str(include_str!("../../openapi.json")).unwrap()
}

#[test]
fn the_description_has_exactly_the_routes_of_the_table() {
    let description = description();
    let paths = description["paths"].as_object().unwrap();
    let described = paths.iter().flat_map(|(path, methods)| {
        let methods = methods.as_object().unwrap().keys();
        let methods = methods.filter(|name| *name != "parameters");
        methods.map(move |method| (method.to_uppercase(), path.clone()))
    });
    let table = ROUTES
        .iter()
        .map(|route| (route.method.to_owned(), route.path.to_owned()));
    assert_eq!(
        described.collect::<BTreeSet<_>>(),
        table.collect::<BTreeSet<_>>()
    );
}

#[test]
fn the_description_is_of_this_version() {
    assert_eq!(description()["info"]["version"], env!("CARGO_PKG_VERSION"));
}

#[test]
fn a_label_is_a_path_of_the_table() {
    let cases = [
        ("/", "/"),
        ("/poll", "/poll"),
        ("/topics", "/topics"),
        ("/topics/x/last", "/topics/{topic}/last"),
        ("/admin/groups/g/reset", "/admin/groups/{group}/reset"),
        ("/topics/", UNMATCHED),
        ("/topics//last", UNMATCHED),
        ("/topics/x/last/more", UNMATCHED),
        ("*", UNMATCHED),
    ];
    for (path, expected) in cases {
        assert_eq!(label(path), expected, "{path}");
    }
}

#[test]
fn path_parameters_are_described() {
    let description = description();
    for route in ROUTES {
        let item = &description["paths"][route.path];
        let in_path: Vec<&str> = parameters(item, &route.method.to_lowercase(), "path");
        let named: Vec<&str> = route
            .path
            .split('/')
            .filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'))
            .collect();
        assert_eq!(in_path, named, "{} {}", route.method, route.path);
    }
}

/// A parser refuses an unknown parameter by naming those it knows.
#[test]
fn query_parameters_are_described() {
    let description = description();
    let check = |method: &str, path: &str, known: Vec<String>| {
        let described = parameters(&description["paths"][path], method, "query");
        let described: BTreeSet<String> = described.into_iter().map(String::from).collect();
        assert_eq!(described, known.into_iter().collect(), "{method} {path}");
    };
    check("get", "/poll", known::<poll::PollQuery>());
    check(
        "post",
        "/topics/{topic}/records",
        known::<publish::RecordsQuery>(),
    );
    check("post", "/producers", known::<batches::ProducerQuery>());
    check(
        "post",
        "/topics/{topic}/batches",
        known::<batches::BatchQuery>(),
    );
    check(
        "get",
        "/topics/{topic}/batches",
        known::<fetch::FetchQuery>(),
    );
    check(
        "post",
        "/topics/{topic}/fetch",
        known::<fetch::FetchQuery>(),
    );
    for method in ["get", "post"] {
        check(
            method,
            "/topics/{topic}/stream",
            known::<crate::follow::FollowQuery>(),
        );
    }
    check(
        "get",
        "/topics/{topic}/ws",
        known::<crate::follow::FollowQuery>(),
    );
    for (method, path) in [
        ("delete", "/admin/nodes/{node}"),
        ("post", "/admin/nodes/{node}/replace"),
    ] {
        check(method, path, known::<nodes::LossQuery>());
    }
    for (method, path) in [
        ("get", "/admin/groups/{group}"),
        ("delete", "/admin/groups/{group}"),
        ("post", "/admin/groups/{group}/reset"),
    ] {
        check(method, path, known::<groups::GroupQuery>());
    }
    check("delete", "/admin/acls", known::<Acl>());
    check(
        "delete",
        "/admin/users/{user}",
        known::<access::DeleteUserQuery>(),
    );
    check(
        "delete",
        "/admin/users/{user}/tokens",
        known::<access::TokenQuery>(),
    );
    let mut of_create = known::<admin::CreateQuery>();
    of_create.retain(|name| name != "replication_factor");
    check("post", "/admin/topics", of_create);
}

/// Those of the method, and those that all methods of the path share.
fn parameters<'a>(path: &'a Value, method: &str, place: &str) -> Vec<&'a str> {
    let lists = [&path["parameters"], &path[method]["parameters"]];
    let all = lists.into_iter().filter_map(Value::as_array);
    let of_place = all.flatten().filter(|parameter| parameter["in"] == place);
    of_place
        .map(|parameter| parameter["name"].as_str().unwrap())
        .collect()
}

fn known<T: DeserializeOwned>() -> Vec<String> {
    let error = serde_json::from_str::<T>(r#"{"no such parameter":1}"#)
        .err()
        .unwrap()
        .to_string();
    let (_, names) = error.split_once("expected ").unwrap();
    names
        .split('`')
        .skip(1)
        .step_by(2)
        .map(String::from)
        .collect()
}

/// Reads the example as `T` and writes it again.
fn round_trip<T: Serialize + DeserializeOwned>(example: &Value) -> Value {
    let value: T = serde_json::from_value(example.clone()).unwrap();
    serde_json::to_value(value).unwrap()
}

#[test]
#[expect(clippy::too_many_lines, reason = "one line for each schema")]
fn examples_are_what_the_code_reads_and_writes() {
    type RoundTrip = fn(&Value) -> Value;
    let checks: &[(&str, RoundTrip)] = &[
        ("Acl", round_trip::<Acl>),
        ("AclsAnswer", round_trip::<AclsAnswer>),
        ("ChangeUserRequest", round_trip::<ChangeUserRequest>),
        ("CreateTokenRequest", round_trip::<CreateTokenRequest>),
        ("CreateUserRequest", round_trip::<CreateUserRequest>),
        ("Token", round_trip::<TokenAnswer>),
        ("User", round_trip::<UserAnswer>),
        ("UsersAnswer", round_trip::<UsersAnswer>),
        ("Whoami", round_trip::<WhoamiAnswer>),
        ("AssignmentAnswer", round_trip::<AssignmentAnswer>),
        ("BatchReceipt", round_trip::<BatchReceipt>),
        ("BatchesAnswer", round_trip::<BatchesAnswer>),
        ("BatchesPart", round_trip::<BatchesPart>),
        ("BrokerEntry", round_trip::<BrokerEntry>),
        ("BrokerMap", round_trip::<BrokerMap>),
        ("BulkReceipt", round_trip::<BulkReceipt>),
        ("ClusterAnswer", round_trip::<ClusterAnswer>),
        ("CommitAnswer", round_trip::<CommitAnswer>),
        ("CommitRequest", round_trip::<CommitRequest>),
        ("ConfigRequest", round_trip::<ConfigRequest>),
        ("CreateTopicRequest", round_trip::<CreateTopicRequest>),
        ("DeleteRecordsRequest", round_trip::<DeleteRecordsRequest>),
        ("DeletedAnswer", round_trip::<DeletedAnswer>),
        ("DiskAnswer", round_trip::<DiskAnswer>),
        ("ErrorAnswer", round_trip::<ErrorAnswer>),
        ("ErrorBody", round_trip::<ErrorBody>),
        ("Follower", round_trip::<FollowerAnswer>),
        ("Gap", round_trip::<GapAnswer>),
        ("Group", round_trip::<GroupAnswer>),
        ("GroupsAnswer", round_trip::<GroupsAnswer>),
        ("Headers", round_trip::<Headers>),
        ("HealthAnswer", round_trip::<HealthAnswer>),
        ("LastAnswer", round_trip::<LastAnswer<'static>>),
        ("Node", round_trip::<NodeAnswer>),
        ("Partition", round_trip::<PartitionAnswer>),
        ("ModeRequest", round_trip::<ModeRequest>),
        ("PartitionReceipt", round_trip::<PartitionReceipt>),
        ("PollAnswer", round_trip::<PollAnswer<'static>>),
        ("ProducerAnswer", round_trip::<ProducerAnswer>),
        ("ProducerTopic", round_trip::<ProducerTopic>),
        ("PublishLine", |example| {
            let text = example.to_string();
            serde_json::to_value(serde_json::from_str::<PublishLine<'_>>(&text).unwrap()).unwrap()
        }),
        ("PublishRequest", round_trip::<PublishRequest>),
        ("Receipt", round_trip::<Receipt>),
        ("Record", round_trip::<RecordAnswer<'static>>),
        ("ReplicasAnswer", round_trip::<ReplicasAnswer>),
        ("ResetRequest", round_trip::<ResetRequest>),
        ("SocketFrame", round_trip::<SocketFrame<'static>>),
        ("StatusAnswer", round_trip::<StatusAnswer>),
        ("SubscribeRequest", round_trip::<SubscribeRequest>),
        ("SubscribersAnswer", round_trip::<SubscribersAnswer>),
        ("SubscriptionAnswer", round_trip::<SubscriptionAnswer>),
        ("TopicAnswer", round_trip::<TopicAnswer>),
        ("TopicConfig", round_trip::<TopicConfig>),
        ("TopicSubscribers", round_trip::<TopicSubscribersAnswer>),
        ("TopicSummary", round_trip::<TopicSummary>),
        ("TopicNamesAnswer", round_trip::<TopicNamesAnswer>),
        ("TopicsAnswer", round_trip::<TopicsAnswer>),
        ("Unavailable", round_trip::<UnavailableAnswer>),
        ("UnsubscribeRequest", round_trip::<UnsubscribeRequest>),
    ];
    let description = description();
    let schemas = description["components"]["schemas"].as_object().unwrap();
    let checked: BTreeSet<&str> = checks.iter().map(|(name, _)| *name).collect();
    assert_eq!(
        schemas.keys().map(String::as_str).collect::<BTreeSet<_>>(),
        checked
    );
    for (name, round_trip) in checks {
        let example = &schemas[*name]["example"];
        assert_eq!(&round_trip(example), example, "{name}");
    }
}

#[test]
fn schemas_have_the_fields_of_the_code() {
    let description = description();
    let schemas = description["components"]["schemas"].as_object().unwrap();
    let check = |schema: &str, known: Vec<String>| {
        let properties = schemas[schema]["properties"].as_object().unwrap();
        let described: BTreeSet<String> = properties.keys().cloned().collect();
        assert_eq!(described, known.into_iter().collect(), "{schema}");
    };
    check("PublishRequest", known::<PublishRequest>());
    check("PublishLine", known::<PublishRequest>());
    check("SubscribeRequest", known::<SubscribeRequest>());
    check("UnsubscribeRequest", known::<UnsubscribeRequest>());
    check("CommitRequest", known::<CommitRequest>());
    let mut of_config = known::<ConfigRequest>();
    of_config.retain(|name| name != "rf");
    check("ConfigRequest", of_config);
    check("DeleteRecordsRequest", known::<DeleteRecordsRequest>());
    check("Acl", known::<Acl>());
    check("CreateUserRequest", known::<CreateUserRequest>());
    check("ChangeUserRequest", known::<ChangeUserRequest>());
    check("CreateTokenRequest", known::<CreateTokenRequest>());
    check("ResetRequest", known::<ResetRequest>());
    let mut of_create = known::<CreateTopicRequest>();
    of_create.retain(|name| name != "rf");
    check("CreateTopicRequest", of_create);
}

#[test]
fn references_lead_somewhere() {
    let description = description();
    let mut pending = vec![&description];
    while let Some(value) = pending.pop() {
        match value {
            Value::Object(map) => {
                if let Some(Value::String(target)) = map.get("$ref") {
                    let pointer = target.strip_prefix('#').unwrap();
                    assert!(description.pointer(pointer).is_some(), "{target}");
                }
                pending.extend(map.values());
            }
            Value::Array(list) => pending.extend(list),
            _ => {}
        }
    }
}
