//! The issuers of tokens.

use std::sync::Arc;

use catalog::{
    AclEntry, AuthorizationBasis, Catalog, Command, Effect, Issuer, IssuerKey, IssuerSettings,
    KeyMaterial, KeySource, Operation, QuotaUpdate, Refusal, Resource,
};
use quota::Quota::{Sessions, TransactionalIds};

use crate::clusters::{applied, assert_one_encoding, cluster, create, refused};

fn issuer(name: &str, identifier: &str, key: u8) -> Arc<Issuer> {
    let key = IssuerKey {
        id: Some("k".to_owned()),
        algorithm: None,
        material: KeyMaterial::Ed25519(vec![key]),
    };
    Arc::new(Issuer {
        name: name.to_owned(),
        settings: IssuerSettings {
            identifier: identifier.to_owned(),
            audiences: vec!["hark".to_owned()],
            user_claim: "sub".to_owned(),
            roles_claim: "roles".to_owned(),
            key_source: KeySource::Discovery,
        },
        keys: vec![Arc::new(key)],
    })
}

fn swap(issuer: Arc<Issuer>, before: Option<Arc<Issuer>>) -> Command {
    let before = before.map(|it| it.fingerprint());
    Command::SwapIssuer { issuer, before }
}

fn rule(principal: &str) -> Command {
    Command::PutAcl(AclEntry {
        principal: principal.to_owned(),
        operation: Operation::Read,
        resource: Resource::Cluster,
        effect: Effect::Allow,
    })
}

fn with_corp() -> Catalog {
    let mut catalog = cluster(1);
    applied(&mut catalog, &swap(issuer("corp", "a", 1), None));
    catalog
}

#[test]
fn an_outdated_fetch_and_a_second_name_are_refused() {
    let mut catalog = with_corp();
    let first = issuer("corp", "a", 1);
    applied(
        &mut catalog,
        &swap(issuer("corp", "a", 3), Some(Arc::clone(&first))),
    );
    let late = swap(issuer("corp", "a", 2), Some(first));
    assert_eq!(refused(&mut catalog, &late), Refusal::Stale);
    let twin = refused(&mut catalog, &swap(issuer("twin", "a", 1), None));
    assert!(matches!(twin, Refusal::Invalid(_)));
    assert_eq!(Catalog::decode(&catalog.encode()).as_ref(), Ok(&catalog));
    assert_one_encoding(&catalog);
}

#[test]
fn the_rules_of_an_issuer_guard_its_commands_and_end_with_it() {
    let rows = [
        ("corp:ann", true),
        ("corp:*", true),
        ("role:corp:ops", true),
        ("corp", false),
        ("corp2:ann", false),
        ("other:corp:ann", false),
    ];
    for (principal, is_own) in rows {
        let mut catalog = with_corp();
        let name = "corp".to_owned();
        let guarded = catalog.guard(AuthorizationBasis::Issuer(name.clone()), &create(1, "t", 1));
        applied(&mut catalog, &rule(principal));
        assert_eq!(catalog.apply(&guarded).is_err(), is_own, "{principal}");
        applied(&mut catalog, &Command::RemoveIssuer { name });
        assert_eq!(catalog.acls().next().is_none(), is_own, "{principal}");
    }
}

#[test]
fn an_issuer_has_default_quotas_until_it_is_removed() {
    let mut catalog = with_corp();
    for (user, quota, value) in [
        ("*", Sessions, 1),
        ("corp:*", Sessions, 2),
        ("corp:ann", TransactionalIds, 3),
    ] {
        let user = user.to_owned();
        let changes = vec![(quota, Some(value))];
        applied(
            &mut catalog,
            &Command::UpdateQuotas(QuotaUpdate { user, changes }),
        );
    }
    let of_ann = catalog.quotas_of("corp:ann");
    assert_eq!(
        [Sessions, TransactionalIds].map(|it| of_ann.get(it)),
        [Some(2), Some(3)]
    );
    assert_eq!(catalog.quotas_of("ann").get(Sessions), Some(1));
    let name = "corp".to_owned();
    applied(&mut catalog, &Command::RemoveIssuer { name });
    assert_eq!(catalog.quotas().count(), 1);
}

#[test]
fn a_stored_user_and_an_issuer_never_share_names() {
    let add = |name: &str| {
        Command::PutUser(catalog::User {
            name: name.to_owned(),
            credential: vec![1],
        })
    };
    let mut catalog = with_corp();
    let taken = refused(&mut catalog, &add("corp:ann"));
    assert!(taken.to_string().contains("issuer 'corp'"), "{taken}");
    applied(&mut catalog, &add("ab:cd:ef"));
    let taken = refused(&mut catalog, &swap(issuer("ab", "b", 1), None));
    assert!(taken.to_string().contains("'ab:cd:ef'"), "{taken}");
    applied(&mut catalog, &swap(issuer("a", "b", 1), None));

    let quota = QuotaUpdate {
        user: "ab:*".to_owned(),
        changes: vec![(Sessions, Some(2))],
    };
    applied(&mut catalog, &Command::UpdateQuotas(quota));
    assert_eq!(catalog.quotas_of("ab:cd:ef").get(Sessions), None);
}
