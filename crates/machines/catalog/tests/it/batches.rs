//! Batches of users and rules, and the limits on rules.

use catalog::{
    AclEntry, AuthorizationBasis, Catalog, Command, CommandBatch, Confinement, Effect, Operation,
    Refusal, Resource, User, VERSION_OF_IMPORTS,
};
use model::limits::{ACLS_MAX, USER_NAME_BYTES_MAX};

use crate::clusters::{applied, cluster, refused};

fn add(name: &str) -> Command {
    let user = User {
        name: name.to_owned(),
        credential: format!("secret of {name}").into(),
    };
    Command::SwapUser { user, before: None }
}

fn rule(principal: &str, resource: Resource) -> Command {
    Command::PutAcl(AclEntry {
        principal: principal.to_owned(),
        operation: Operation::Read,
        resource,
        effect: Effect::Allow,
    })
}

fn batch<const N: usize>(commands: [Command; N]) -> Command {
    Command::Batch(CommandBatch::pack(commands.into()).remove(0))
}

#[test]
fn a_batch_takes_effect_wholly_and_once() {
    let mut catalog = cluster(1);
    let before = catalog.revision();
    let first = batch([rule("a", Resource::Cluster), add("a")]);
    for _ in 0..2 {
        catalog.apply(&first).unwrap();
        assert_eq!(catalog.revision(), before + 2);
    }
    let invalid = refused(&mut catalog, &batch([add("b"), add("*")]));
    assert!(matches!(invalid, Refusal::Invalid(_)));
    let outdated = refused(&mut catalog, &batch([add("b"), add("a")]));
    assert_eq!(outdated, Refusal::Stale);
    assert_eq!(catalog.user_count(), 1);
}

#[test]
fn an_edge_node_gets_only_the_credentials_of_its_users() {
    let confinement = Confinement {
        users: vec!["till".to_owned()],
        ..Confinement::default()
    };
    let mut hub = cluster(1);
    let mut edge = hub.clone();
    let command = batch([add("till"), add("boss"), rule("a", Resource::Cluster)]);
    let sent = confinement.redact_command(&command).encode();
    assert!(!String::from_utf8_lossy(&sent).contains("secret of boss"));
    hub.apply(&command).unwrap();
    edge.apply(&Command::decode(&sent).unwrap()).unwrap();
    assert_eq!(edge, confinement.redact_catalog(&hub));
}

#[test]
fn guarded_batches_fit_the_log_and_do_not_nest() {
    let mut catalog = cluster(1);
    let users = (0..10_000).map(|n| add(&n.to_string()));
    for batch in CommandBatch::pack(users.collect())
        .into_iter()
        .map(Command::Batch)
    {
        let basis = AuthorizationBasis::Account("a".repeat(USER_NAME_BYTES_MAX));
        let command = Command::decode(&catalog.guard(basis, &batch).encode());
        catalog.apply(&command.unwrap()).unwrap();
    }
    assert_eq!(catalog.user_count(), 10_000);
    assert!(Command::decode(&[1, 42, 0]).is_ok());
    assert!(Command::decode(&[1, 42, 1, 42, 0]).is_err());
}

#[test]
fn only_rules_for_mqtt_names_get_a_higher_limit() {
    let mut catalog = cluster(1);
    for n in 0..ACLS_MAX {
        let command = rule(&n.to_string(), Resource::Cluster);
        catalog.apply(&command).unwrap();
    }
    let long = |n: usize| rule(&n.to_string(), Resource::Mqtt("a".repeat(1024)));
    assert!(catalog.apply(&long(0)).is_err());
    let version = VERSION_OF_IMPORTS;
    applied(&mut catalog, &Command::RaiseVersion { version });
    assert!(catalog.apply(&rule("a", Resource::Cluster)).is_err());
    let why = (0..30_000).find_map(|n| catalog.apply(&long(n)).err());
    assert!(why.unwrap().to_string().contains("bytes of names"));
    assert!(catalog.mqtt_rule_count() > 2 * ACLS_MAX);
    assert!(Catalog::decode(&catalog.encode()).unwrap() == catalog);
}
