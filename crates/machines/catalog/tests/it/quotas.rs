//! The quotas of users.

use catalog::{Command, QuotaUpdate, Refusal, User};
use quota::Quota::{self, BytesInPerSecond, Connections, Groups};

use crate::clusters::{applied, applied_as_noop, assert_one_encoding, cluster, refused};

fn update(user: &str, changes: &[(Quota, Option<u64>)]) -> Command {
    Command::UpdateQuotas(QuotaUpdate {
        user: user.to_owned(),
        changes: changes.to_vec(),
    })
}

#[test]
fn a_user_has_its_own_quotas_and_the_defaults_for_the_rest() {
    let mut catalog = cluster(1);
    let format = catalog.encode()[0];
    let own = update("ann", &[(Groups, Some(0))]);
    applied(
        &mut catalog,
        &update("*", &[(Groups, Some(5)), (Connections, Some(7))]),
    );
    applied(&mut catalog, &own);
    applied_as_noop(&mut catalog, &own);
    let limits = |user| Vec::from_iter(catalog.quotas_of(user).iter());
    assert_eq!(limits("ann"), [(Connections, 7), (Groups, 0)]);
    assert_eq!(limits("bob"), [(Connections, 7), (Groups, 5)]);
    assert_one_encoding(&catalog);

    let (name, credential) = ("ann".to_owned(), Vec::new());
    applied(&mut catalog, &Command::PutUser(User { name, credential }));
    let (name, may_be_last) = ("ann".to_owned(), true);
    applied(&mut catalog, &Command::RemoveUser { name, may_be_last });
    applied(
        &mut catalog,
        &update("*", &[(Groups, None), (Connections, None)]),
    );
    assert_eq!((catalog.quotas().count(), catalog.encode()[0]), (0, format));
}

#[test]
fn an_invalid_update_changes_nothing() {
    let too_slow = [(Groups, Some(1)), (BytesInPerSecond, Some(1023))];
    for command in [
        update("", &[]),
        update("a\n", &[]),
        update("ann", &too_slow),
    ] {
        assert!(matches!(
            refused(&mut cluster(1), &command),
            Refusal::Invalid(_)
        ));
    }
}
