//! Distinguishes a user from a deleted user of the same name, for a coordinator that has missed the deletion.
//!
//! A state record names its owner with a *stamp*: the user's name, a tab, and the time at which the account was created. The
//! time is 0 if it is unknown, or if the user comes from a JWT. A replay assigns the state of an earlier account to
//! [`DELETED_USER`], whose state is then freed like that of any other deleted user.

use std::borrow::Cow;

use catalog::{Catalog, User};
use login::Account;

/// The owner that a replay gives to the state of a deleted account. No real user can have this name.
pub const DELETED_USER: &str = "*deleted*";

/// Returns the stamp for a user, or the bare name if this node does not have the user's account.
pub fn stamp<'a>(catalog: &Catalog, name: &'a str) -> Cow<'a, str> {
    let of_token = || catalog.issuer_owning(name).map(|_| 0);
    let of_account = catalog.user(name).and_then(|it| created(it));
    match of_account.or_else(of_token) {
        Some(created) => format!("{name}\t{created}").into(),
        None => name.into(),
    }
}

/// Returns the name in a stamp, or [`DELETED_USER`] if that name now belongs to a later account.
pub fn user_of_stamp<'a>(catalog: &Catalog, stamp: &'a str) -> &'a str {
    let Some((name, stamped)) = stamp.split_once('\t') else {
        return stamp;
    };
    let current = catalog.user(name).and_then(|it| created(it));
    let is_of_token = catalog.issuer_owning(name).is_some();
    let is_earlier = |stamped| Some(stamped) < current || is_of_token && stamped > 0;
    if stamped.parse().is_ok_and(is_earlier) {
        DELETED_USER
    } else {
        name
    }
}

/// Returns true if a user name changed hands between two catalogs. Either a user was deleted and added again, or a name
/// has passed between a stored user and a JWT issuer.
pub fn reuses_name(before: &Catalog, after: &Catalog) -> bool {
    if has_names_of_users(before, after) || has_names_of_users(after, before) {
        return true;
    }
    // Deleting a user and adding it again takes two catalog changes, on top of one for each user that the catalog has
    // gained. Skip the comparison if there were fewer changes, or if none of them affected access.
    let changes = after.revision().saturating_sub(before.revision());
    let added = after.user_count().saturating_sub(before.user_count());
    if changes < added as u64 + 2 || after.shares_access_with(before) {
        return false;
    }
    before.users().any(|old| {
        let new = after.user(&old.name).filter(|it| *it != old);
        new.is_some_and(|new| created(old).is_some_and(|it| Some(it) < created(new)))
    })
}

/// Returns true if a stored user in the catalog `users` has a name that belongs to an issuer in the catalog `issuers`.
fn has_names_of_users(issuers: &Catalog, users: &Catalog) -> bool {
    let mut prefixes = issuers.issuers().map(|it| format!("{}:", it.name));
    prefixes.any(|it| users.first_user_with_prefix(&it).is_some())
}

fn created(user: &User) -> Option<i64> {
    let account = Account::decode(&user.credential).ok()?;
    Some(account.created.map_or(0, |it| it.as_millis()))
}
