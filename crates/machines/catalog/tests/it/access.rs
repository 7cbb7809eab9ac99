//! Users and rules.

use catalog::{AclEntry, Catalog, Command, Effect, Operation, Refusal, Resource, User};

use crate::clusters::{applied, applied_as_noop, cluster, refused};

fn topic(name: &str) -> Resource {
    Resource::Topic(name.to_owned())
}

fn group(name: &str) -> Resource {
    Resource::Group(name.to_owned())
}

fn rule(principal: &str, effect: Effect, operation: Operation, resource: Resource) -> AclEntry {
    AclEntry {
        principal: principal.to_owned(),
        operation,
        resource,
        effect,
    }
}

fn rules() -> Catalog {
    use Effect::{Allow, Deny};
    use Operation::{Admin, Read, Write};
    let rules = [
        rule("ann", Allow, Write, topic("orders")),
        rule("ann", Allow, Read, topic("*")),
        rule("ann", Deny, Read, topic("secret.*")),
        rule("bob", Allow, Read, topic("secret.plans")),
        rule("bob", Allow, Read, group("g*")),
        rule("root", Allow, Admin, Resource::Cluster),
        rule("*", Allow, Read, topic("public")),
        rule("*", Deny, Write, topic("public")),
        rule("bob", Allow, Write, topic("public")),
    ];
    let mut catalog = cluster(1);
    for rule in rules {
        applied(&mut catalog, &Command::PutAcl(rule));
    }
    catalog
}

#[test]
fn rules_are_added_and_deleted_idempotently() {
    let mut catalog = rules();
    let first = catalog.acls().next().unwrap().clone();
    applied_as_noop(&mut catalog, &Command::PutAcl(first.clone()));
    applied(&mut catalog, &Command::DeleteAcl(first.clone()));
    applied_as_noop(&mut catalog, &Command::DeleteAcl(first.clone()));
    assert!(catalog.acls().all(|rule| *rule != first));
    assert_eq!(catalog.acls().count(), 8);
}

#[test]
fn users_are_added_changed_and_deleted_idempotently() {
    let mut catalog = cluster(1);
    let user = |credential: &[u8]| {
        Command::PutUser(User {
            name: "ann".to_owned(),
            credential: credential.to_vec(),
        })
    };
    applied(&mut catalog, &user(b"one"));
    applied_as_noop(&mut catalog, &user(b"one"));
    applied(&mut catalog, &user(b"two"));
    assert_eq!(catalog.user("ann").unwrap().credential, b"two");
    assert_eq!(catalog.users().count(), 1);
    let delete = Command::DeleteUser {
        name: "ann".to_owned(),
    };
    applied(&mut catalog, &delete);
    applied_as_noop(&mut catalog, &delete);
    assert!(catalog.user("ann").is_none());
}

fn swap(name: &str, before: Option<&[u8]>, after: &[u8]) -> Command {
    Command::SwapUser {
        user: User {
            name: name.to_owned(),
            credential: after.to_vec(),
        },
        before: before.map(<[u8]>::to_vec),
    }
}

fn remove(name: &str, may_be_last: bool) -> Command {
    let name = name.to_owned();
    Command::RemoveUser { name, may_be_last }
}

#[test]
fn a_stale_user_update_is_refused() {
    let mut catalog = cluster(1);
    applied(&mut catalog, &swap("ann", None, b"one"));
    applied_as_noop(&mut catalog, &swap("ann", None, b"one"));
    applied(&mut catalog, &swap("ann", Some(b"one"), b"two"));
    for late in [None, Some(&b"one"[..])] {
        let refusal = refused(&mut catalog, &swap("ann", late, b"three"));
        assert_eq!(refusal, Refusal::Stale);
    }
    applied(&mut catalog, &remove("ann", true));
    let revived = swap("ann", Some(b"two"), b"three");
    assert_eq!(refused(&mut catalog, &revived), Refusal::Stale);
}

#[test]
fn removing_a_user_removes_its_rules_and_the_last_user_is_protected() {
    let mut catalog = rules();
    for name in ["ann", "bob"] {
        applied(&mut catalog, &swap(name, None, b""));
    }
    let before = catalog.clone();
    assert!(catalog.shares_access_with(&before));
    applied(&mut catalog, &remove("ann", false));
    applied_as_noop(&mut catalog, &remove("ann", false));
    assert!(!catalog.shares_access_with(&before));
    let of_others = before.acls().filter(|rule| rule.principal != "ann");
    assert!(catalog.acls().eq(of_others));
    let refusal = refused(&mut catalog, &remove("bob", false));
    assert_eq!(refusal, Refusal::LastUser);
    applied(&mut catalog, &remove("bob", true));
}

#[test]
fn invalid_names_and_credentials_are_refused() {
    let user = |name: &str, credential: usize| {
        Command::PutUser(User {
            name: name.to_owned(),
            credential: vec![0; credential],
        })
    };
    let rule = |principal: &str, resource| {
        Command::PutAcl(rule(principal, Effect::Allow, Operation::Read, resource))
    };
    let long = "x".repeat(251);
    let cases = [
        user("", 1),
        user("*", 1),
        user("a\nb", 1),
        user(&long, 1),
        user("ann", model::limits::CREDENTIAL_BYTES_MAX + 1),
        rule("", Resource::Cluster),
        rule(&long, Resource::Cluster),
        rule("ann", topic("")),
        rule("ann", topic(&long)),
        rule("ann", group("a\u{7}")),
    ];
    let mut catalog = cluster(1);
    for command in cases {
        let refusal = refused(&mut catalog, &command);
        assert!(
            matches!(refusal, Refusal::Invalid(_)),
            "{command:?}: {refusal}"
        );
    }
}

#[test]
fn the_limit_on_users_rises_with_the_version() {
    let mut catalog = rules();
    let first = catalog.clone();
    for limit in [10_000, 100_000, model::limits::USERS_MAX] {
        for n in catalog.user_count()..limit {
            // A node keeps the previous catalog, so each command works on a shared one.
            let _previous = catalog.clone();
            catalog
                .apply(&swap(&format!("device-{n}"), None, &[0; 300]))
                .unwrap();
        }
        let why = catalog.apply(&swap("more", None, b"")).unwrap_err();
        assert!(why.to_string().contains(&format!("{limit} users")), "{why}");
        let version = catalog::version_for_counts(limit + 1, 0);
        catalog.apply(&Command::RaiseVersion { version }).unwrap();
    }
    assert!(catalog.shares_rules_with(&first));
    assert!(Catalog::decode(&catalog.encode()).unwrap() == catalog);
}

#[test]
fn users_fit_in_a_snapshot() {
    let mut catalog = cluster(1);
    let version = catalog::VERSION_OF_MQTT;
    applied(&mut catalog, &Command::RaiseVersion { version });
    let large = [0; model::limits::CREDENTIAL_BYTES_MAX];
    let why = (0..4000).find_map(|n| catalog.apply(&swap(&n.to_string(), None, &large)).err());
    assert!(why.unwrap().to_string().contains("revoke tokens"));
    catalog.apply(&swap("0", Some(&large), b"")).unwrap();
    catalog.apply(&swap("more", None, &large)).unwrap();
}
