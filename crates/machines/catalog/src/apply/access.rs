//! Commands that add and remove users and ACL rules.

use alloc::format;
use alloc::string::ToString;
use alloc::sync::Arc;

use model::limits::{
    CREDENTIAL_BYTES_MAX, GROUP_NAME_BYTES_MAX, TOPIC_NAME_BYTES_MAX, USER_NAME_BYTES_MAX,
    USERS_MAX,
};

use super::{check_count, check_name, limit};
use crate::{
    AclEntry, Catalog, CommandOutcome, EARLIER_USERS_MAX, EVERYBODY, Refusal, Resource,
    USERS_BEFORE_IMPORTS_MAX, User, VERSION_OF_IMPORTS, VERSION_OF_MQTT, parse_mqtt_filter,
};

/// The maximum total size of all users. It keeps a snapshot below the size limit for snapshots.
const USER_BYTES_MAX: usize = 48 << 20;

impl Catalog {
    pub(crate) fn put_user(&mut self, user: &User) -> Result<CommandOutcome, Refusal> {
        check_name("the name of a user", &user.name, USER_NAME_BYTES_MAX)?;
        if user.name == EVERYBODY {
            let message = "no user can be named '*', which stands for everybody";
            return Err(Refusal::Invalid(message.to_string()));
        }
        if let Some(issuer) = self.issuer_owning(&user.name) {
            return Err(Refusal::Invalid(format!(
                "'{}' is the name of a user of the issuer '{}'; a stored user needs another",
                user.name, issuer.name
            )));
        }
        if user.credential.len() > CREDENTIAL_BYTES_MAX {
            let message = format!("a credential has at most {CREDENTIAL_BYTES_MAX} bytes");
            return Err(Refusal::Invalid(message));
        }

        let (count_max, bytes_max) = match self.version {
            VERSION_OF_IMPORTS.. => (USERS_MAX, USER_BYTES_MAX),
            VERSION_OF_MQTT => (USERS_BEFORE_IMPORTS_MAX, USER_BYTES_MAX),
            _ => (EARLIER_USERS_MAX, usize::MAX),
        };
        let replaced = match self.user(&user.name) {
            Some(present) if **present == *user => return Ok(CommandOutcome::Done),
            Some(present) => present.size(),
            None => check_count("users", self.user_count(), count_max).map(|()| 0)?,
        };
        let bytes = self.user_bytes - replaced + user.size();
        // A cluster may have exceeded the limit before the limit was introduced. Accept changes that do not add bytes,
        // so that such a cluster can still revoke tokens.
        if bytes > bytes_max.max(self.user_bytes) {
            return Err(limit(format!(
                "the users of a cluster have at most {bytes_max} bytes of names, keys and tokens; delete users or revoke tokens that are no longer needed"
            )));
        }

        self.user_bytes = bytes;
        let name = user.name.as_str().into();
        self.users.insert_mut(name, Arc::new(user.clone()));
        self.changed();
        Ok(CommandOutcome::Done)
    }

    pub(super) fn delete_user(&mut self, name: &str) -> Result<CommandOutcome, Refusal> {
        if let Some(size) = self.user(name).map(|it| it.size()) {
            self.user_bytes -= size;
            self.users.remove_mut(name);
            self.changed();
        }
        Ok(CommandOutcome::Done)
    }

    pub(super) fn swap_user(
        &mut self,
        user: &User,
        before: Option<&[u8]>,
    ) -> Result<CommandOutcome, Refusal> {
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
    ) -> Result<CommandOutcome, Refusal> {
        if !self.users.contains_key(name) {
            return Ok(CommandOutcome::Done);
        }
        if self.user_count() == 1 && !may_be_last {
            return Err(Refusal::LastUser);
        }
        // Remove the user's rules too, so that a later user of the same name does not inherit them.
        let rules = self.rules_of(name).cloned().collect();
        self.acls.remove(rules);
        if self.quotas.contains_key(name) {
            self.quotas.remove_mut(name);
        }
        self.delete_user(name)
    }

    pub(super) fn put_acl(&mut self, entry: &AclEntry) -> Result<CommandOutcome, Refusal> {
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
            Resource::Mqtt(filter) => parse_mqtt_filter(filter).map(drop),
        }?;
        if !self.has_rule(entry) {
            self.check_room_for(entry)?;
            self.acls.insert(entry.clone());
            self.changed();
        }
        Ok(CommandOutcome::Done)
    }

    pub(super) fn delete_acl(&mut self, entry: &AclEntry) -> Result<CommandOutcome, Refusal> {
        if self.has_rule(entry) {
            self.acls.remove([entry.clone()].into());
            self.changed();
        }
        Ok(CommandOutcome::Done)
    }
}
