//! Starts SCRAM logins, and stores the SCRAM credentials that clients derive themselves.

use broker_api::error::{AccessError, LoginError};
use broker_api::{LoginMode, LoginOptions, ScramChange};
use catalog::Catalog;
use login::{
    Account, PasswordKeys, ScramCredential, ScramExchange, ScramMechanism, ScramStart,
    ValidationError,
};

use super::principal::account_of;
use super::{AccessControl, Permit};

impl AccessControl {
    pub async fn start_scram(
        &self,
        options: &LoginOptions,
        mechanism: ScramMechanism,
        start: ScramStart,
    ) -> Result<ScramExchange, AccessError> {
        // Refresh the catalog first: a challenge with an outdated salt would make the correct password fail.
        self.refresh_catalog().await;
        let catalog = self.node.catalog();
        if self.mode(options, &catalog) == LoginMode::Off {
            self.node.counts.logins_failed.add(1);
            return Err(AccessError::NoLogin(LoginError::ScramWithoutUsers));
        }
        let decoy = ScramCredential::decoy(mechanism, start.user(), &decoy_secret(&catalog));
        let user = catalog.user(start.user());
        let keys = user.and_then(|user| account_of(user).password);
        let credential = keys.and_then(|keys| keys.credential(mechanism).cloned());
        let credential = credential.unwrap_or(decoy);
        Ok(ScramExchange::new(start, credential, &*self.node.entropy))
    }

    pub async fn change_scram(
        &self,
        name: &str,
        change: &ScramChange,
        permit: Permit<'_>,
    ) -> Result<(), AccessError> {
        login::check_user_name(name)?;
        login::check_no_credential(name)?;
        let is_set = matches!(change, ScramChange::Set(_));
        // Do not use `catalog_to_change` here, because it would raise the cluster version even if the change is then
        // refused.
        self.refresh_catalog().await;
        let mut catalog = self.node.catalog();
        loop {
            if !catalog.has_users() {
                return Err(refuse_without_users(name, is_set));
            }
            let is_new = is_set && catalog.user(name).is_none();
            let changed = self.change_account(name, is_new, permit, |it| apply(change, it));
            match changed.await {
                // The user was added or deleted concurrently.
                Err(AccessError::UserExists { .. } | AccessError::UnknownUser { .. }) if is_set => {
                    catalog = self.catalog_to_change(permit).await?;
                }
                changed => return changed.map(drop),
            }
        }
    }
}

fn apply(change: &ScramChange, account: &mut Account) -> Result<(), AccessError> {
    let keys = account.password.take();
    account.password = match change {
        ScramChange::Set(credential) => Some(PasswordKeys::with_imported(keys, credential.clone())),
        ScramChange::Delete(mechanism) => keys
            .filter(|keys| keys.credential(*mechanism).is_some())
            .ok_or(AccessError::UnknownCredential(*mechanism))?
            .without(*mechanism),
    };
    Ok(())
}

fn refuse_without_users(name: &str, is_set: bool) -> AccessError {
    let why = "the first user turns logins on, and this one would have no rights, which locks everybody out; \
               add an administrator first, with `hark user add NAME --admin`";
    if is_set {
        ValidationError(why.to_owned()).into()
    } else {
        AccessError::UnknownUser {
            name: name.to_owned(),
        }
    }
}

/// Returns the secret from which the fake SCRAM credentials of unknown users are derived.
///
/// It is the storage id of the oldest node. That id is random, is the same on all nodes and after restarts, and is
/// never sent to clients.
fn decoy_secret(catalog: &Catalog) -> [u8; 16] {
    let oldest = catalog.nodes().min_by_key(|node| node.slot);
    oldest.map_or([0; 16], |node| *node.storage.as_bytes())
}
