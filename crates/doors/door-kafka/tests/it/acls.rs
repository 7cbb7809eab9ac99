//! Creating, describing and deleting rules as Kafka's ACLs.

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};

use crate::sasl::rule;
use crate::server::{Connection, Server, text};

const DENIED: i16 = 31;
const INVALID: i16 = 42;
const EVERYTHING: &str = "any - any - any any -";

/// The names of the codes of resource types, pattern types, operations and permissions.
const RESOURCES: &str = "? any topic group cluster transactional-id delegation-token";
const PATTERNS: &str = "? any match literal prefixed";
const OPERATIONS: &str =
    "? any all read write create delete alter describe action describe-configs alter-configs";
const PERMISSIONS: &str = "? any deny allow";

/// Parses `RESOURCE NAME PATTERN PRINCIPAL OPERATION PERMISSION [HOST]`, where `-` is null.
fn filter(line: &str) -> DeleteAclsFilter {
    let words: Vec<&str> = line.split(' ').chain(["*"]).collect();
    let code =
        |names: &str, at: usize| names.split(' ').position(|it| it == words[at]).unwrap() as i8;
    let nullable = |at: usize| (words[at] != "-").then(|| text(words[at]));
    DeleteAclsFilter::default()
        .with_resource_type_filter(code(RESOURCES, 0))
        .with_resource_name_filter(nullable(1))
        .with_pattern_type_filter(code(PATTERNS, 2))
        .with_principal_filter(nullable(3))
        .with_operation(code(OPERATIONS, 4))
        .with_permission_type(code(PERMISSIONS, 5))
        .with_host_filter(nullable(6))
}

async fn create(client: &mut Connection, version: i16, lines: &[&str]) -> Vec<i16> {
    let creations = lines.iter().map(|line| filter(line)).map(|it| {
        AclCreation::default()
            .with_resource_type(it.resource_type_filter)
            .with_resource_name(it.resource_name_filter.unwrap_or_default())
            .with_resource_pattern_type(it.pattern_type_filter)
            .with_principal(it.principal_filter.unwrap())
            .with_host(it.host_filter.unwrap())
            .with_operation(it.operation)
            .with_permission_type(it.permission_type)
    });
    let request = CreateAclsRequest::default().with_creations(creations.collect());
    let results = client.call(version, &request).await.results;
    results.iter().map(|it| it.error_code).collect()
}

async fn describe(client: &mut Connection, version: i16, line: &str) -> Result<Vec<String>, i16> {
    let it = filter(line);
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(it.resource_type_filter)
        .with_resource_name_filter(it.resource_name_filter)
        .with_pattern_type_filter(it.pattern_type_filter)
        .with_principal_filter(it.principal_filter)
        .with_host_filter(it.host_filter)
        .with_operation(it.operation)
        .with_permission_type(it.permission_type);
    let response = client.call(version, &request).await;
    let name = |names: &'static str, code: i8| names.split(' ').nth(code as usize).unwrap();
    let mut lines = Vec::new();
    for it in &response.resources {
        let kind = name(RESOURCES, it.resource_type);
        let pattern = name(PATTERNS, it.pattern_type);
        for acl in &it.acls {
            let operation = name(OPERATIONS, acl.operation);
            let effect = name(PERMISSIONS, acl.permission_type);
            let resource = &it.resource_name;
            let user = &acl.principal;
            lines.push(format!(
                "{kind} {resource} {pattern} {user} {operation} {effect}"
            ));
        }
    }
    match response.error_code {
        0 => Ok(lines),
        code => Err(code),
    }
}

/// Returns the error code and the number of deleted ACLs of each filter.
async fn delete(client: &mut Connection, version: i16, lines: &[&str]) -> Vec<(i16, usize)> {
    let filters = lines.iter().map(|line| filter(line)).collect();
    let request = DeleteAclsRequest::default().with_filters(filters);
    let results = client.call(version, &request).await.filter_results;
    let mut deleted = results.iter().flat_map(|it| &it.matching_acls);
    assert!(deleted.all(|it| it.error_code == 0));
    let rows = results.iter();
    Vec::from_iter(rows.map(|it| (it.error_code, it.matching_acls.len())))
}

#[tokio::test(start_paused = true)]
async fn acls_and_rules_are_the_same_in_every_version() {
    let rows = [
        "topic * literal User:* read allow = allow * read topic *",
        "topic a literal User:ANONYMOUS write allow = allow anonymous write topic a",
        "topic a prefixed User:ann all deny = deny ann all topic a*",
        r"group g* literal User:ann read allow = allow ann read group g\*",
        "group g* prefixed User:ann read allow = allow ann read group g**",
        "cluster kafka-cluster literal User:ann alter allow = allow ann alter cluster",
        "transactional-id t literal User:ann write allow = allow ann write transactional-id t",
    ];
    let rows = rows.map(|row| row.split_once(" = ").unwrap());
    let acls = rows.map(|it| it.0);
    let mut rules = rows.map(|it| rule(it.1));
    rules.sort();
    let server = Server::start().await;
    let client = &mut server.connect();
    for version in 1..=3 {
        assert_eq!(create(client, version, &acls).await, [0; 7]);
        assert_eq!(server.broker.rules(), rules);
        assert_eq!(describe(client, version, EVERYTHING).await.unwrap(), acls);
        assert_eq!(delete(client, version, &acls).await, [(0, 1); 7]);
        assert_eq!(server.broker.rules(), []);
    }
}

#[tokio::test(start_paused = true)]
async fn rules_for_mqtt_names_are_neither_shown_nor_deleted() {
    let server = Server::start().await;
    server.add_rule("allow * all mqtt devices/{user}/#").await;
    let client = &mut server.connect();
    assert!(describe(client, 3, EVERYTHING).await.unwrap().is_empty());
    assert_eq!(delete(client, 3, &[EVERYTHING]).await, [(0, 0)]);
    assert_eq!(server.broker.rules().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_acl_without_an_equivalent_rule_is_refused() {
    let acls = [
        "topic a literal User:ann read allow 192.0.2.1",
        "topic a literal Group:ann read allow",
        "topic a literal User:anonymous read allow",
        "topic - prefixed User:ann read allow",
        "topic a match User:ann read allow",
        "topic a literal User:ann any allow",
        "topic a literal User:ann read any",
        r"group a\ prefixed User:ann read allow",
        "cluster other literal User:ann alter allow",
        "cluster kafka-cluster literal User:ann read allow",
        "delegation-token a literal User:ann describe allow",
    ];
    let server = Server::start().await;
    assert_eq!(create(&mut server.connect(), 3, &acls).await, [INVALID; 11]);
    assert_eq!(server.broker.rules(), []);
}

#[tokio::test(start_paused = true)]
async fn filters_match_as_in_kafka() {
    let server = Server::start().await;
    for resource in [
        "topic *",
        "topic ab",
        "topic a*",
        "topic ab*",
        "topic abc*",
        "group ab",
    ] {
        server.add_rule(&format!("allow ann read {resource}")).await;
    }
    server.add_rule("deny * all topic z").await;
    let rows = [
        ("topic ab match - any any", "* a ab ab"),
        ("topic ab any - any any", "ab ab"),
        ("any ab literal - any any", "ab ab"),
        ("topic * literal - any any", "*"),
        ("topic - prefixed - any any", "a ab abc"),
        ("group - match - any any -", "ab"),
        ("any - any User:* any any", "z"),
        ("any - any - all any", "z"),
        ("any - any - any deny", "z"),
        ("any - any - describe any", ""),
        ("any - any - any any 192.0.2.1", ""),
    ];
    let client = &mut server.connect();
    for (filter, names) in rows {
        let found = describe(client, 3, filter).await.unwrap();
        let found = Vec::from_iter(found.iter().map(|it| it.split(' ').nth(1).unwrap()));
        assert_eq!(found.join(" "), names, "{filter}");
    }
    let unknown = "any - ? - any any";
    assert_eq!(describe(client, 3, unknown).await, Err(INVALID));
    let deleted = delete(client, 3, &[unknown, rows[0].0, rows[1].0]).await;
    assert_eq!(deleted, [(INVALID, 0), (0, 4), (0, 2)]);
    assert_eq!(server.broker.rules().len(), 3);
}

#[tokio::test(start_paused = true)]
async fn deleting_a_part_of_an_admin_rule_keeps_the_rest() {
    let server = Server::start().await;
    server.add_rule("deny ann admin group g").await;
    server.add_rule("deny ann delete group g").await;
    let client = &mut server.connect();
    let mut acls = describe(client, 3, EVERYTHING).await.unwrap();
    assert_eq!(acls.len(), 5);
    let first = acls.remove(0);
    assert_eq!(first, "group g literal User:ann delete deny");
    assert_eq!(delete(client, 3, &[&first]).await, [(0, 1)]);
    assert_eq!(describe(client, 3, EVERYTHING).await.unwrap(), acls);
}

#[tokio::test(start_paused = true)]
async fn rules_are_shown_and_changed_only_with_the_right() {
    let server = Server::start().await.with_users().await;
    server.add_rule("allow bob read topic secret").await;
    let ann = &mut server.connect_as("ann").await;
    assert_eq!(describe(ann, 3, EVERYTHING).await, Err(DENIED));
    server.add_rule("allow ann describe cluster").await;
    let own = "cluster kafka-cluster literal User:ann describe allow";
    assert_eq!(describe(ann, 3, EVERYTHING).await.unwrap(), [own]);
    let all_topics = "topic * literal User:ann all allow";
    assert_eq!(create(ann, 3, &[all_topics]).await, [DENIED]);
    assert_eq!(delete(ann, 3, &[EVERYTHING]).await, [(DENIED, 0)]);
    let root = &mut server.connect_as("root").await;
    assert_eq!(delete(root, 3, &[EVERYTHING]).await, [(0, 2)]);
}
