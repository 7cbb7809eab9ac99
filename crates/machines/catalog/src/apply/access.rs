//! Commands that add and remove users and ACL rules.

use alloc::format;
use alloc::string::ToString;
use alloc::sync::Arc;

use model::limits::{
    ACLS_MAX, CREDENTIAL_BYTES_MAX, GROUP_NAME_BYTES_MAX, TOPIC_NAME_BYTES_MAX,
    USER_NAME_BYTES_MAX, USERS_MAX,
};

use super::{check_count, check_name};
use crate::{AclEntry, Catalog, EVERYBODY, Outcome, Refusal, Resource, User};

impl Catalog {
    pub(super) fn put_user(&mut self, user: &User) -> Result<Outcome, Refusal> {
        check_name("the name of a user", &user.name, USER_NAME_BYTES_MAX)?;
        if user.name == EVERYBODY {
            let message = "no user can be named '*', which stands for everybody";
            return Err(Refusal::Invalid(message.to_string()));
        }
        if user.credential.len() > CREDENTIAL_BYTES_MAX {
            let message = format!("a credential has at most {CREDENTIAL_BYTES_MAX} bytes");
            return Err(Refusal::Invalid(message));
        }
        match self.user(&user.name) {
            Some(present) if **present == *user => return Ok(Outcome::Done),
            Some(_) => {}
            None => check_count("users", self.users.len(), USERS_MAX)?,
        }
        let user = Arc::new(user.clone());
        Arc::make_mut(&mut self.users).insert(user.name.clone(), user);
        self.changed();
        Ok(Outcome::Done)
    }

    pub(super) fn delete_user(&mut self, name: &str) -> Result<Outcome, Refusal> {
        if self.users.contains_key(name) {
            Arc::make_mut(&mut self.users).remove(name);
            self.changed();
        }
        Ok(Outcome::Done)
    }

    pub(super) fn swap_user(
        &mut self,
        user: &User,
        before: Option<&[u8]>,
    ) -> Result<Outcome, Refusal> {
        let present = self.user(&user.name).map(|it| it.credential.as_slice());
        if present != before && present != Some(&user.credential) {
            return Err(Refusal::Stale);
        }
        self.put_user(user)
    }

    pub(super) fn remove_user(
        &mut self,
        name: &str,
        may_be_last: bool,
    ) -> Result<Outcome, Refusal> {
        if !self.users.contains_key(name) {
            return Ok(Outcome::Done);
        }
        if self.users.len() == 1 && !may_be_last {
            return Err(Refusal::LastUser);
        }
        // A later user of the same name must not inherit these rules.
        Arc::make_mut(&mut self.acls).retain(|rule| rule.principal != name);
        self.delete_user(name)
    }

    pub(super) fn put_acl(&mut self, entry: &AclEntry) -> Result<Outcome, Refusal> {
        check_name(
            "the principal of a rule",
            &entry.principal,
            USER_NAME_BYTES_MAX,
        )?;
        // The limits allow one extra byte for a trailing '*'.
        match &entry.resource {
            Resource::Cluster => Ok(()),
            Resource::Topic(name) => {
                check_name("the topic of a rule", name, TOPIC_NAME_BYTES_MAX + 1)
            }
            Resource::Group(name) | Resource::TransactionalId(name) => {
                check_name("the name in a rule", name, GROUP_NAME_BYTES_MAX + 1)
            }
        }?;
        if !self.acls.contains(entry) {
            check_count("rules", self.acls.len(), ACLS_MAX)?;
            Arc::make_mut(&mut self.acls).insert(entry.clone());
            self.changed();
        }
        Ok(Outcome::Done)
    }

    pub(super) fn delete_acl(&mut self, entry: &AclEntry) -> Result<Outcome, Refusal> {
        if self.acls.contains(entry) {
            Arc::make_mut(&mut self.acls).remove(entry);
            self.changed();
        }
        Ok(Outcome::Done)
    }
}
