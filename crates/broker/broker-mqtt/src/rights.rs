//! Decides which names a client may read and write. A rule for a topic covers all its names, and a rule for an MQTT filter those
//! that it matches. A denial of either kind wins.

use std::net::SocketAddr;
use std::sync::Arc;

use broker_access::Principal;
use broker_api::LoginOptions;
use catalog::Catalog;
use login::Operation::{self, Read, Write};
use login::{Effect, Resource, Rules};
use model::TopicName;
use mqtt::{Filter, Refusal, RefusalReason, Routes, SharedSubscription};

use crate::Mqtt;

/// The user of the owner's sessions. No account can have this name.
const OWNER: &str = "";

/// The client behind a connection.
#[derive(Debug, Clone)]
pub struct MqttCaller {
    pub principal: Principal,
    pub login: Arc<LoginOptions>,
    pub address: Option<SocketAddr>,
}

/// A client's rights in one catalog. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Rights(Option<Arc<Limited>>);

#[derive(Debug)]
struct Limited {
    user: Option<Box<str>>,
    rules: Arc<Rules>,
    read: Filters,
    write: Filters,
}

#[derive(Debug)]
struct Filters {
    allowed: Vec<Filter>,
    denied: Vec<Filter>,
}

impl MqttCaller {
    /// Returns the user to whom the caller's session belongs.
    pub(crate) fn user(&self) -> Option<&str> {
        let owner = self.principal.is_owner().then_some(OWNER);
        self.principal.user().or(owner)
    }
}

impl Mqtt {
    /// Fails if a login is required, or is no longer valid.
    pub(crate) fn rights_of(&self, caller: &MqttCaller) -> Result<Rights, Refusal> {
        let catalog = self.node.catalog();
        let principal = &caller.principal;
        let has_all = (self.access).has_all_rights(&caller.login, principal, &catalog);
        match has_all {
            Ok(true) => Ok(Rights(None)),
            Ok(false) => Ok(self.limited(&catalog, principal.user())),
            Err(denied) => Err(Refusal::new(RefusalReason::NotAuthorized, denied)),
        }
    }

    /// Like [`Self::rights_of`], but returns `None` if `known` still holds.
    pub(crate) fn changed_rights(
        &self,
        caller: &MqttCaller,
        known: &Rights,
    ) -> Result<Option<Rights>, Refusal> {
        let catalog = self.node.catalog();
        let has_all = (self.access).has_all_rights(&caller.login, &caller.principal, &catalog);
        let is_same = match (has_all, &known.0) {
            (Ok(true), None) => true,
            (Ok(false), Some(it)) => Arc::ptr_eq(&it.rules, &self.access.rules(&catalog)),
            _ => false,
        };
        (!is_same).then(|| self.rights_of(caller)).transpose()
    }

    /// Returns the present rights of a will's user, or `None` if the user was deleted.
    pub(crate) fn rights_by_name(&self, user: Option<&str>) -> Option<Rights> {
        let catalog = self.node.catalog();
        let has_all = match user {
            Some(OWNER) => true,
            Some(name) => self.access.user(name)?.is_admin,
            None => !catalog.has_users(),
        };
        Some(if has_all {
            Rights(None)
        } else {
            self.limited(&catalog, user)
        })
    }

    fn limited(&self, catalog: &Arc<Catalog>, user: Option<&str>) -> Rights {
        let rules = self.access.rules(catalog);
        let filters = |operation| Filters {
            allowed: rules.mqtt_filters(user, operation, Effect::Allow),
            denied: rules.mqtt_filters(user, operation, Effect::Deny),
        };
        let (read, write) = (filters(Read), filters(Write));
        Rights(Some(Arc::new(Limited {
            user: user.map(Box::from),
            rules,
            read,
            write,
        })))
    }
}

impl Rights {
    pub(crate) fn may_read(&self, topic: &TopicName, name: &str) -> bool {
        self.0
            .as_ref()
            .is_none_or(|it| it.allows(Read, topic, |filter| filter.matches(name)))
    }

    pub(crate) fn check_write(&self, topic: &TopicName, name: &str) -> Result<(), Refusal> {
        match &self.0 {
            Some(it) if !it.allows(Write, topic, |filter| filter.matches(name)) => {
                Err(it.lacking("write", name))
            }
            _ => Ok(()),
        }
    }

    /// Returns true if an allowance covers the whole filter in this topic. Denials of a part apply to each delivery.
    pub(crate) fn may_subscribe(&self, topic: &TopicName, filter: &Filter) -> bool {
        self.0
            .as_ref()
            .is_none_or(|it| it.allows(Read, topic, |rule| rule.covers(filter)))
    }

    /// Checks a subscription as the client wrote it.
    pub(crate) fn check_subscription(
        &self,
        routes: &Routes,
        filter: &Filter,
    ) -> Result<(), Refusal> {
        let share = SharedSubscription::of(filter)
            .map_err(|it| Refusal::new(RefusalReason::Rejected, it))?;
        let Some(limited) = &self.0 else {
            return Ok(());
        };
        let names = share.as_ref().map_or(filter, |it| &it.filter);
        // A member cannot skip a message that it may not read: the other members would miss it.
        let is_partly_denied = || limited.read.denied.iter().any(|it| it.overlaps(names));
        if !routes
            .topics_of(names)
            .any(|it| self.may_subscribe(it, names))
            || share.is_some() && is_partly_denied()
        {
            return Err(limited.lacking("read", names.as_str()));
        }
        match share.map(|it| Resource::Group(it.group)) {
            Some(group) if !limited.rules.allow(limited.user.as_deref(), Read, group) => {
                Err(Refusal::new(
                    RefusalReason::NotAuthorized,
                    format_args!("{} may not read {group}", limited.subject()),
                ))
            }
            _ => Ok(()),
        }
    }
}

impl Limited {
    fn allows(
        &self,
        operation: Operation,
        topic: &TopicName,
        applies: impl Fn(&Filter) -> bool,
    ) -> bool {
        let (user, topic) = (self.user.as_deref(), Resource::Topic(topic));
        let filters = match operation {
            Read => &self.read,
            _ => &self.write,
        };
        let is_allowed =
            filters.allowed.iter().any(&applies) || self.rules.allow(user, operation, topic);
        is_allowed
            && !filters.denied.iter().any(&applies)
            && !self.rules.deny(user, operation, topic)
    }

    fn lacking(&self, operation: &str, names: &str) -> Refusal {
        let subject = self.subject();
        let (names, _) = names.split_at(names.floor_char_boundary(256));
        let text = format_args!(
            "{subject} may not {operation} the MQTT topic '{names}'; see `hark acl list`"
        );
        Refusal::new(RefusalReason::NotAuthorized, text)
    }

    fn subject(&self) -> String {
        self.user.as_ref().map_or_else(
            || "a client without a login".to_owned(),
            |it| format!("user '{it}'"),
        )
    }
}
