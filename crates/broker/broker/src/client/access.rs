//! Operations on users, tokens and rules. Every change is logged with the client that made it.

use std::fmt::Display;
use std::time::Duration;

use broker_access::Right;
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
        let granted = self.authorize_change(MANAGE);
        call(granted, |(services, permit)| async move {
            let user = services.access.set_user(name, settings, true, permit);
            let user = user.await?;
            let what = format_args!("admin: {}", user.is_admin);
            self.log("added a user", name, what);
            Ok(user)
        })
    }

    /// Changes a user. Users may change their own password, if they are logged in with it.
    #[inline]
    pub fn change_user(
        &'a self,
        name: &'a str,
        changes: UserChanges,
    ) -> Change<'a, UserDescription> {
        let right = match changes.is_admin {
            Some(_) => MANAGE,
            None => self.right_to_manage(name),
        };
        let granted = self.authorize_change(right);
        call(granted, |(services, permit)| async move {
            let has_password = changes.password.is_some();
            if has_password && self.is_user(name) {
                self.caller().principal.check_own_password()?;
            }
            let user = services.access.set_user(name, changes, false, permit);
            let user = user.await?;
            let what = format_args!("admin: {}, new password: {has_password}", user.is_admin);
            self.log("changed a user", name, what);
            Ok(user)
        })
    }

    /// Sets or deletes a user's keys for one SCRAM mechanism. Refuses to add the first user.
    #[inline]
    pub fn change_scram(&'a self, name: &'a str, change: &'a ScramChange) -> Change<'a, ()> {
        let granted = self.authorize_change(MANAGE);
        call(granted, move |(services, permit)| async move {
            if self.is_user(name) {
                self.caller().principal.check_own_password()?;
            }
            services.access.change_scram(name, change, permit).await?;
            let (what, mechanism) = match change {
                ScramChange::Set(credential) => ("set a SCRAM credential", credential.mechanism()),
                ScramChange::Delete(mechanism) => ("deleted a SCRAM credential", *mechanism),
            };
            self.log(what, name, mechanism.name());
            Ok(())
        })
    }

    /// Removes a user with its tokens and rules. Removing the last user turns logins off again.
    #[inline]
    pub fn delete_user(&'a self, name: &'a str, may_be_last: bool) -> Change<'a, ()> {
        let granted = self.authorize_change(MANAGE);
        call(granted, |(services, permit)| async move {
            services
                .access
                .delete_user(name, may_be_last, permit)
                .await?;
            self.log("deleted a user", name, "with its tokens and rules");
            Ok(())
        })
    }

    /// Creates a token, which has the rights of its user. Users may create their own with a password, or with a certificate
    /// that outlives the token.
    #[inline]
    pub fn add_token(
        &'a self,
        user: &'a str,
        name: &'a str,
        lifetime: Option<Duration>,
    ) -> Change<'a, (TokenDescription, Secret)> {
        let granted = self.authorize_change(self.right_to_manage(user));
        call(granted, |(services, permit)| async move {
            let expires = lifetime.map(|lifetime| self.now().after(lifetime));
            if self.is_user(user) {
                self.caller().principal.check_own_token(expires)?;
            }
            let token = services
                .access
                .add_token(user, name, expires, permit)
                .await?;
            self.log("added a token", user, name);
            Ok(token)
        })
    }

    /// Revokes a token with immediate effect. Users may revoke their own tokens.
    #[inline]
    pub fn revoke_token(&'a self, user: &'a str, name: &'a str) -> Change<'a, ()> {
        let granted = self.authorize_change(self.right_to_manage(user));
        call(granted, |(services, permit)| async move {
            services.access.revoke_token(user, name, permit).await?;
            self.log("revoked a token", user, name);
            Ok(())
        })
    }

    /// Adds a rule. Idempotent. Returns warnings if the rule will not have its obvious effect.
    #[inline]
    pub fn add_rule(&'a self, rule: &'a AclEntry) -> Change<'a, Vec<&'static str>> {
        let granted = self.authorize_change(MANAGE);
        call(granted, |(services, permit)| async move {
            services.access.add_rule(rule.clone(), permit).await?;
            self.log_rule("added a rule", rule);
            Ok(self.rule_warnings(rule))
        })
    }

    #[inline]
    pub fn remove_rule(&'a self, rule: &'a AclEntry) -> Change<'a, ()> {
        let granted = self.authorize_change(MANAGE);
        call(granted, |(services, permit)| async move {
            services.access.remove_rule(rule.clone(), permit).await?;
            self.log_rule("removed a rule", rule);
            Ok(())
        })
    }

    fn right_to_manage(&self, user: &str) -> Right<'static> {
        match self.is_user(user) {
            true => Right::Login,
            false => MANAGE,
        }
    }

    fn is_user(&self, name: &str) -> bool {
        self.caller().principal.user() == Some(name)
    }

    fn log_rule(&self, change: &str, rule: &AclEntry) {
        let effect = match rule.effect {
            login::Effect::Allow => "allow",
            login::Effect::Deny => "deny",
        };
        let operation = login::operation_name(rule.operation);
        let (kind, name) = login::pattern_parts(&rule.resource);
        let name = name.map_or_else(String::new, |name| format!(" '{}'", name.escape_debug()));
        let what = format_args!("{effect} {operation} {kind}{name}");
        self.log(change, &rule.principal, what);
    }

    pub(super) fn log(&self, change: &str, user: &str, what: impl Display) {
        let by = self.caller().principal.user();
        let client = self
            .caller()
            .address
            .map(broker_partitions::address::describe);
        let client = client.map(tracing::field::display);
        tracing::info!(user, %what, by, client, "{change}");
    }
}
