//! Guarded commands.

use catalog::{
    AclEntry, AuthorizationBasis, Catalog, Command, Effect, Operation, Refusal, Resource, User,
};

use crate::clusters::{applied, cluster, create, refused};

fn user(name: &str, credential: u8) -> Command {
    Command::PutUser(User {
        name: name.to_owned(),
        credential: vec![credential],
    })
}

fn rule(principal: &str) -> Command {
    Command::PutAcl(AclEntry {
        principal: principal.to_owned(),
        operation: Operation::Read,
        resource: Resource::Cluster,
        effect: Effect::Allow,
    })
}

fn with_ann() -> Catalog {
    let mut catalog = cluster(1);
    applied(&mut catalog, &user("ann", 1));
    catalog
}

#[test]
fn a_guard_holds_until_its_basis_changes() {
    let ann = || "ann".to_owned();
    let bases = [
        AuthorizationBasis::Open,
        AuthorizationBasis::Anonymous,
        AuthorizationBasis::Account(ann()),
        AuthorizationBasis::AccountAndRules(ann()),
    ];
    // Each row has a change and, for each basis, whether the guard survives it.
    let rows = [
        (create(2, "other", 1), [true, true, true, true]),
        (user("bob", 1), [true, true, true, true]),
        (rule("anna"), [true, true, true, true]),
        (user("ann", 2), [true, true, false, false]),
        (rule("ann"), [true, true, true, false]),
        (rule("*"), [true, true, true, false]),
        (rule("anonymous"), [true, false, true, true]),
        (
            Command::DeleteUser { name: ann() },
            [false, true, false, false],
        ),
    ];
    for (change, survivals) in rows {
        for (basis, survives) in bases.iter().zip(survivals) {
            let mut catalog = with_ann();
            let guarded = catalog.guard(basis.clone(), &create(1, "t", 1));
            applied(&mut catalog, &change);
            if survives {
                drop(applied(&mut catalog, &guarded));
            } else {
                assert_eq!(refused(&mut catalog, &guarded), Refusal::AccessChanged);
            }
        }
    }
}

/// Raft logs contain digests, so later releases must compute the same values.
#[test]
fn the_digest_is_that_of_the_documented_bytes() {
    let mut catalog = with_ann();
    applied(&mut catalog, &rule("*"));
    let basis = AuthorizationBasis::AccountAndRules("ann".to_owned());
    let bytes = catalog
        .guard(basis, &Command::TakeProducerIds { count: 1 })
        .encode();
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(
        hex,
        "011b0303616e6e77eb4c820fab20e7620e2498c9650259f28b858040ad03ccb6f1256747d45a150b01"
    );
}

#[test]
fn guards_do_not_nest() {
    let catalog = with_ann();
    let guarded = catalog.guard(AuthorizationBasis::Open, &rule("ann"));
    assert_eq!(catalog.guard(AuthorizationBasis::Open, &guarded), guarded);
    let bytes = guarded.encode();
    // Repeat the tag, basis and digest to form a nested guard.
    let nested = [&bytes[..35], &bytes[1..]].concat();
    assert!(Command::decode(&bytes).is_ok() && Command::decode(&nested).is_err());
}
