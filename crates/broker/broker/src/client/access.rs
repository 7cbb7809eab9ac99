//! Operations on users, tokens and rules.

use std::time::Duration;

use broker_access::{AccessImport, ImportOutcome, Right};
use broker_api::error::AccessError;
use broker_api::{ScramChange, TokenDescription, UserChanges, UserDescription};
use login::{AclEntry, Secret};

use super::Operation::Alter;
use super::Resource::Cluster;
use super::{Call, Client, call};

type Change<'a, T> = Call<'a, T, AccessError>;

const MANAGE: Right<'static> = Right::To(Alter, Cluster);

impl<'a> Client {
    /// Adds a user. Once a user exists, clients without a login have only the rights of `anonymous`.
    #[inline]
    pub fn add_user(&'a self, name: &'a str, settings: UserChanges) -> Change<'a, UserDescription> {
        let entry = self.audit("added a user", describe_changes(name, &settings));
        let granted = self.authorize_change(MANAGE);
        entry.around(call(granted, |(services, permit)| async move {
            services.access.set_user(name, settings, true, permit).await
        }))
    }

    /// Changes a user. Users may change their own password, provided that they logged in with that password.
    #[inline]
    pub fn change_user(
        &'a self,
        name: &'a str,
        changes: UserChanges,
    ) -> Change<'a, UserDescription> {
        let entry = self.audit("changed a user", describe_changes(name, &changes));
        let right = match changes.is_admin {
            Some(_) => MANAGE,
            None => self.right_to_manage(name),
        };
        let granted = self.authorize_change(right);
        entry.around(call(granted, |(services, permit)| async move {
            if changes.password.is_some() && self.is_user(name) {
                self.caller().principal.check_own_password()?;
            }
            services.access.set_user(name, changes, false, permit).await
        }))
    }

    /// Sets or deletes a user's keys for one SCRAM mechanism. Refuses to add the first user.
    #[inline]
    pub fn change_scram(&'a self, name: &'a str, change: &'a ScramChange) -> Change<'a, ()> {
        let entry = match change {
            ScramChange::Set(it) => self.audit(
                "set a SCRAM credential",
                format_args!("{name}, {}", it.mechanism().name()),
            ),
            ScramChange::Delete(it) => self.audit(
                "deleted a SCRAM credential",
                format_args!("{name}, {}", it.name()),
            ),
        };
        let granted = self.authorize_change(MANAGE);
        entry.around(call(granted, move |(services, permit)| async move {
            if self.is_user(name) {
                self.caller().principal.check_own_password()?;
            }
            services.access.change_scram(name, change, permit).await
        }))
    }

    /// Adds users with hashed passwords, and rules.
    #[inline]
    pub fn import_access(&'a self, import: &'a AccessImport) -> Change<'a, ImportOutcome> {
        let entry = self.audit("imported users and rules", describe_import(import));
        let granted = self.authorize_change(MANAGE);
        let entry = entry.with_mode(import.mode);
        entry.around(call(granted, move |(services, permit)| async move {
            let mut users = import.users.iter();
            if users.any(|(name, keys)| keys.is_some() && self.is_user(name)) {
                self.caller().principal.check_own_password()?;
            }
            services.access.import(import, permit).await
        }))
    }

    /// Removes a user with its tokens and rules. Removing the last user turns logins off again.
    #[inline]
    pub fn delete_user(&'a self, name: &'a str, may_be_last: bool) -> Change<'a, ()> {
        let entry = self.audit("deleted a user", name);
        let granted = self.authorize_change(MANAGE);
        entry.around(call(granted, |(services, permit)| async move {
            services.access.delete_user(name, may_be_last, permit).await
        }))
    }

    /// Creates a token, which has the rights of its user. Users may create tokens for themselves if they logged in with
    /// a password, or with a certificate that outlives the token.
    #[inline]
    pub fn add_token(
        &'a self,
        user: &'a str,
        name: &'a str,
        lifetime: Option<Duration>,
    ) -> Change<'a, (TokenDescription, Secret)> {
        let entry = self.audit("added a token", format_args!("{name} of {user}"));
        let granted = self.authorize_change(self.right_to_manage(user));
        entry.around(call(granted, |(services, permit)| async move {
            let expires = lifetime.map(|lifetime| self.now().after(lifetime));
            if self.is_user(user) {
                self.caller().principal.check_own_token(expires)?;
            }
            services.access.add_token(user, name, expires, permit).await
        }))
    }

    /// Revokes a token with immediate effect. Users may revoke their own tokens.
    #[inline]
    pub fn revoke_token(&'a self, user: &'a str, name: &'a str) -> Change<'a, ()> {
        let entry = self.audit("revoked a token", format_args!("{name} of {user}"));
        let granted = self.authorize_change(self.right_to_manage(user));
        entry.around(call(granted, |(services, permit)| async move {
            services.access.revoke_token(user, name, permit).await
        }))
    }

    /// Adds a rule. Idempotent. Returns warnings if the rule will not have the effect that a user would expect.
    #[inline]
    pub fn add_rule(&'a self, rule: &'a AclEntry) -> Change<'a, Vec<&'static str>> {
        let entry = self.audit("added a rule", describe_rule(rule));
        let granted = self.authorize_change(MANAGE);
        entry.around(call(granted, |(services, permit)| async move {
            services.access.add_rule(rule.clone(), permit).await?;
            Ok(self.rule_warnings(rule))
        }))
    }

    #[inline]
    pub fn remove_rule(&'a self, rule: &'a AclEntry) -> Change<'a, ()> {
        let entry = self.audit("removed a rule", describe_rule(rule));
        let granted = self.authorize_change(MANAGE);
        entry.around(call(granted, |(services, permit)| async move {
            services.access.remove_rule(rule.clone(), permit).await
        }))
    }

    fn right_to_manage(&self, user: &str) -> Right<'static> {
        if self.is_user(user) {
            Right::Login
        } else {
            MANAGE
        }
    }

    fn is_user(&self, name: &str) -> bool {
        self.caller().principal.user() == Some(name)
    }
}

pub(super) fn describe_rule(rule: &AclEntry) -> String {
    let effect = match rule.effect {
        login::Effect::Allow => "allow",
        login::Effect::Deny => "deny",
    };
    let operation = login::operation_name(rule.operation);
    let (kind, name) = login::pattern_parts(&rule.resource);
    let name = name.map_or_else(String::new, |name| format!(" '{name}'"));
    format!("{effect} {} {operation} {kind}{name}", rule.principal)
}

fn describe_import(import: &AccessImport) -> String {
    let range = import.users.first().zip(import.users.last());
    let range = range.map(|(first, last)| format!(" from {:.80} to {:.80}", first.0, last.0));
    let users = format!("{} users{}", import.users.len(), range.unwrap_or_default());
    format!("{users}, {} rules", import.rules.len())
}

fn describe_changes(user: &str, changes: &UserChanges) -> String {
    let role = match changes.is_admin {
        Some(true) => ", administrator",
        Some(false) => ", no administrator",
        None => "",
    };
    let password = changes.password.as_ref().map_or("", |_| ", new password");
    format!("{user}{role}{password}")
}
