//! Managing users, their tokens, and rules. Every change is logged with the client that made it.

use std::fmt::Display;
use std::time::Duration;

use login::{AclEntry, Secret};

use super::Operation::Alter;
use super::Resource::Cluster;
use super::{Call, Client, call};
use crate::api::{TokenDescription, UserChanges, UserDescription};
use crate::error::AccessError;

type Change<'a, T> = Call<'a, T, AccessError>;

impl<'a> Client {
    /// Adds a user. With the first one, clients have to log in.
    pub fn add_user(&'a self, name: &'a str, settings: UserChanges) -> Change<'a, UserDescription> {
        call(self.authorize_for_user(name, false), |access| async move {
            let user = access.set_user(name, settings, true).await?;
            self.log(
                "added a user",
                name,
                format_args!("admin: {}", user.is_admin),
            );
            Ok(user)
        })
    }

    /// Changes a user. Each may change its own password, but not with a token.
    pub fn change_user(
        &'a self,
        name: &'a str,
        changes: UserChanges,
    ) -> Change<'a, UserDescription> {
        let granted = match changes.is_admin {
            Some(_) => self.authorize_for_user(name, false),
            None => self.authorize_secret_of(name),
        };
        call(granted, |access| async move {
            let is_new = changes.password.is_some();
            let user = access.set_user(name, changes, false).await?;
            let what = format_args!("admin: {}, new password: {is_new}", user.is_admin);
            self.log("changed a user", name, what);
            Ok(user)
        })
    }

    /// Removes a user with its tokens and rules. Without the last one the cluster is open again.
    pub fn delete_user(&'a self, name: &'a str, may_be_last: bool) -> Change<'a, ()> {
        call(self.authorize_for_user(name, false), |access| async move {
            access.delete_user(name, may_be_last).await?;
            self.log("deleted a user", name, "with its tokens and rules");
            Ok(())
        })
    }

    /// Creates a token, which has the rights of its user. Each user may create its own, but not with another token.
    pub fn add_token(
        &'a self,
        user: &'a str,
        name: &'a str,
        lifetime: Option<Duration>,
    ) -> Change<'a, (TokenDescription, Secret)> {
        let granted = self.authorize_secret_of(user);
        call(granted, |access| async move {
            let token = access.add_token(user, name, lifetime).await?;
            self.log("added a token", user, name);
            Ok(token)
        })
    }

    /// Ends a token at once. Each user may revoke its own.
    pub fn revoke_token(&'a self, user: &'a str, name: &'a str) -> Change<'a, ()> {
        call(self.authorize_for_user(user, true), |access| async move {
            access.revoke_token(user, name).await?;
            self.log("revoked a token", user, name);
            Ok(())
        })
    }

    /// Adds a rule. Idempotent.
    pub fn add_rule(&'a self, rule: &'a AclEntry) -> Change<'a, ()> {
        call(self.authorize(Alter, Cluster), |services| async move {
            services.access.add_rule(rule.clone()).await?;
            self.log_rule("added a rule", rule);
            Ok(())
        })
    }

    /// Removes a rule.
    pub fn remove_rule(&'a self, rule: &'a AclEntry) -> Change<'a, ()> {
        call(self.authorize(Alter, Cluster), |services| async move {
            services.access.remove_rule(rule.clone()).await?;
            self.log_rule("removed a rule", rule);
            Ok(())
        })
    }

    fn log_rule(&self, change: &str, rule: &AclEntry) {
        let what = format_args!("{:?} {:?} {:?}", rule.effect, rule.operation, rule.resource);
        self.log(change, &rule.principal, what);
    }

    fn log(&self, change: &str, user: &str, what: impl Display) {
        let by = self.caller().principal.user();
        let client = self.caller().address.map(crate::address::describe);
        let client = client.map(tracing::field::display);
        tracing::info!(user, %what, by, client, "{change}");
    }
}
