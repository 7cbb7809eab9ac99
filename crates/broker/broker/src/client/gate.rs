//! The authorization gate between clients and services, and the few queries that need no right.

mod chains;
mod lists;
mod routes;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use broker_access::{Permit, Principal, RequiredAccess, Right};
use broker_api::environment::ClusterError;
use broker_api::error::{
    AccessError, Denied, FetchError, NodeError, Outage, PermissionError, TopicError,
};
use broker_api::{
    Assignment, GroupDescription, GroupList, GroupMember, LoginMode, LoginOptions,
    TopicDescription, TopicSet, TopicSubscribers, UserDescription, map_of,
};
use broker_nodes::directory::{NodeNames, NodeSyntax};
use futures_util::future::BoxFuture;
use login::{AclEntry, EVERYBODY, LoginProof, ScramExchange, ScramMechanism, ScramStart};
use model::{ClusterId, Mode, NodeId, Timestamp};
use seglog::Health;
use wire::cursor::Cursor;

use super::{Call, Caller, Operation, Resource};
use crate::services::Services;

/// A handle to the broker that acts with one caller's rights. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Client {
    services: Arc<Services>,
    login: Arc<LoginOptions>,
    caller: Caller,
}

#[derive(Debug, Clone)]
pub struct Readiness {
    pub health: Health,
    /// See [`NodeStatus::waits_for`](crate::NodeStatus::waits_for).
    pub waits_for: Option<String>,
    pub steps_aside: bool,
    pub has_majority: bool,
    /// True on an edge node, which is meant to serve without its cluster.
    pub is_edge: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NotReadyCause<'a> {
    StoreFailed(&'a str),
    /// The cluster has not registered this boot yet. The text says what the node is waiting for.
    NotRegistered(&'a str),
    /// The disk hangs, and other nodes have taken over.
    DiskSlow,
    NoMajority,
}

impl Readiness {
    /// Returns the reason why the node is not ready, if any. A node with a full disk is ready, because it still serves reads.
    pub fn obstacle(&self) -> Option<NotReadyCause<'_>> {
        match (&self.health, &self.waits_for) {
            (Health::Failed(why), _) => Some(NotReadyCause::StoreFailed(why)),
            (_, Some(what)) if !self.is_edge => Some(NotReadyCause::NotRegistered(what)),
            _ if self.steps_aside => Some(NotReadyCause::DiskSlow),
            _ => (!self.has_majority && !self.is_edge).then_some(NotReadyCause::NoMajority),
        }
    }
}

impl Client {
    pub(crate) fn new(services: Arc<Services>, login: Arc<LoginOptions>) -> Self {
        Self {
            services,
            login,
            caller: Caller::default(),
        }
    }

    #[must_use]
    pub fn for_caller(&self, caller: Caller) -> Self {
        Self {
            caller,
            ..Self::new(Arc::clone(&self.services), Arc::clone(&self.login))
        }
    }

    pub const fn caller(&self) -> &Caller {
        &self.caller
    }

    /// Checks a right for an action that a door performs without the broker.
    pub fn check(&self, operation: Operation, resource: Resource<'_>) -> Result<(), Denied> {
        self.authorize(operation, resource).map(drop)
    }

    pub(super) fn may(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.check(operation, resource).is_ok()
    }

    pub(super) fn authorize(
        &self,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<&Arc<Services>, Denied> {
        let (access, principal) = (&self.services.access, &self.caller.principal);
        access.check(&self.login, principal, operation, resource)?;
        Ok(&self.services)
    }

    pub(super) fn authorize_change<'a>(
        &'a self,
        right: Right<'a>,
    ) -> Result<(&'a Arc<Services>, Permit<'a>), Denied> {
        let permit = self.permit(right);
        permit.check()?;
        Ok((&self.services, permit))
    }

    /// Authorizes a caller with a valid login who may read the named topics. The operation must filter the others.
    pub(super) fn authorize_topics(&self, topics: &TopicSet) -> Result<&Arc<Services>, Denied> {
        if !self.has_all_rights()? {
            let mut names = topics.names().iter();
            names.try_for_each(|name| self.check(Operation::Read, Resource::Topic(name)))?;
        }
        Ok(&self.services)
    }

    /// Authorizes a caller with a valid login. The operation must check or filter each resource.
    pub(super) fn authorize_login(&self) -> Result<&Arc<Services>, Denied> {
        self.has_all_rights().map(|_| &self.services)
    }

    /// Authorizes a caller who has `idempotent-write` on the cluster, or may write to some topic.
    pub(super) fn authorize_producer(&self) -> Result<&Arc<Services>, Denied> {
        match self.authorize(Operation::IdempotentWrite, Resource::Cluster) {
            Err(denied) => {
                self.has_all_rights()?;
                let rules = self.services.access.rules(&self.services.node.catalog());
                let writes = rules.allow_some_topic(self.caller.principal.user(), Operation::Write);
                writes.then_some(&self.services).ok_or(denied)
            }
            authorized => authorized,
        }
    }

    pub(super) fn may_on_every_topic(&self, operation: Operation) -> Result<bool, Denied> {
        let rules = || self.services.access.rules(&self.services.node.catalog());
        let user = self.caller.principal.user();
        Ok(self.has_all_rights()? || rules().allow_every_topic(user, operation))
    }

    /// Authorizes against an up-to-date catalog. Used for destructive changes that are not catalog commands.
    pub(super) async fn authorize_confirmed(
        &self,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<&Arc<Services>, FetchError> {
        let (_, permit) = self.authorize_change(Right::To(operation, resource))?;
        match permit.confirm().await? {
            Ok(()) => Ok(&self.services),
            Err(ClusterError::Unavailable(why)) => Err(FetchError::Unavailable(
                Outage::RightUnconfirmed(why.into()),
            )),
        }
    }

    /// Returns an unchecked permit, for an operation that may turn out to change the catalog.
    pub(super) fn permit<'a>(&'a self, right: Right<'a>) -> Permit<'a> {
        // No user or rule can take the owner's rights away.
        if self.caller.principal.is_owner() {
            return Permit::Node;
        }
        Permit::Client(RequiredAccess {
            access: &self.services.access,
            options: &self.login,
            principal: &self.caller.principal,
            right,
        })
    }

    pub(super) fn rule_warnings(&self, rule: &AclEntry) -> Vec<&'static str> {
        login::rule_warnings(rule, &self.services.node.catalog(), self.login.is_required)
    }

    /// Runs a long poll, and aborts it as soon as `check` fails.
    pub(super) async fn while_allowed<T, E: From<Denied>>(
        &self,
        read: Call<'_, T, E>,
        check: impl Fn() -> Result<(), Denied>,
    ) -> Result<T, E> {
        tokio::select! {
            biased;
            result = read => check().map_or_else(|denied| Err(denied.into()), |()| result),
            denied = self.until_denied(&check) => Err(denied.into()),
        }
    }

    /// Waits until `check` fails, running it whenever the caller's rights may have changed. Doors use it to end
    /// streams.
    pub async fn until_denied(&self, check: impl Fn() -> Result<(), Denied>) -> Denied {
        let access = &self.services.access;
        access.until_denied(&self.caller.principal, check).await
    }

    /// Rejects a cursor for a topic that the caller may not read. Cursors for unknown topics are handled later.
    pub(super) async fn check_cursor(&self, cursor: &Cursor) -> Result<(), FetchError> {
        if self.has_all_rights()? || cursor.positions().is_empty() {
            return Ok(());
        }
        self.services
            .topics
            .refresh_if_unknown(cursor.topic())
            .await?;
        let catalog = self.services.node.catalog();
        let name = catalog
            .topic_by_id(cursor.topic())
            .map(|it| catalog.public_name(it));
        let Some(name) = name else { return Ok(()) };
        let topic = Resource::Topic(&name);
        let checked = self.check(Operation::Read, topic);
        if checked.is_err() && self.check(Operation::Describe, topic).is_err() {
            return Err(Denied::Right(PermissionError::CursorTopic).into());
        }
        Ok(checked?)
    }

    /// Drops the topics that the caller may not describe. Another user may have joined under the same consumer name.
    pub(super) fn visible_assignment(&self, mut assignment: Assignment) -> Assignment {
        assignment.partitions = self.visible(assignment.partitions, |it| Resource::Topic(&it.0));
        assignment
    }

    pub(super) fn visible_group(&self, mut group: GroupDescription) -> GroupDescription {
        group.commits = self.visible(group.commits, |it| Resource::Topic(&it.topic));
        group.uncommitted = self.visible(group.uncommitted, |it| Resource::Topic(&it.topic));
        if let Some(queue) = &mut group.queue {
            let is_hidden =
                |name: &mut model::TopicName| !self.may(Operation::Describe, Resource::Topic(name));
            if queue.topic.take_if(is_hidden).is_some() {
                (queue.blocker, queue.copy_error) = (None, None);
            }
            if queue.settings.failed_topic.take_if(is_hidden).is_some() {
                queue.copy_error = None;
            }
        }
        for GroupMember { partitions, .. } in &mut group.members {
            *partitions = self.visible(std::mem::take(partitions), |it| Resource::Topic(&it.0));
        }
        group
    }

    fn visible<T>(&self, mut all: Vec<T>, resource: fn(&T) -> Resource<'_>) -> Vec<T> {
        all.retain(|it| self.may(Operation::Describe, resource(it)));
        all
    }
}

impl Client {
    /// Returns the principal if [`log_in`](Self::log_in) would accept the client without waiting.
    pub fn recognise(&self, proof: &LoginProof, client: Option<IpAddr>) -> Option<Principal> {
        self.services.access.recognise(&self.login, proof, client)
    }

    /// Authenticates a client. Without a proof the client is anonymous, if the node allows that.
    pub fn log_in<'a>(
        &'a self,
        proof: &'a LoginProof,
        client: Option<IpAddr>,
    ) -> Call<'a, Principal, AccessError> {
        Box::pin(self.services.access.log_in(&self.login, proof, client))
    }

    /// Returns the challenge for a SCRAM login, also for an unknown user. [`log_in`](Self::log_in) checks the response.
    pub fn start_scram(
        &self,
        mechanism: ScramMechanism,
        start: ScramStart,
    ) -> Call<'_, ScramExchange, AccessError> {
        let access = &self.services.access;
        Box::pin(access.start_scram(&self.login, mechanism, start))
    }

    /// Waits briefly for the changes of users and rules that were made through other nodes.
    pub fn refresh_access(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.services.access.refresh_catalog())
    }

    /// Returns whether the caller bypasses the access rules. Fails if a login is required or is no longer valid.
    pub fn has_all_rights(&self) -> Result<bool, Denied> {
        let (services, principal) = (&self.services, &self.caller.principal);
        let catalog = services.node.catalog();
        services
            .access
            .has_all_rights(&self.login, principal, &catalog)
    }

    pub fn login_mode(&self) -> LoginMode {
        let catalog = self.services.node.catalog();
        self.services.access.mode(&self.login, &catalog)
    }

    /// Returns whether clients without a login may change users and rules.
    pub fn is_open_to_takeover(&self) -> bool {
        let anonymous = self.for_caller(Caller::default());
        anonymous.may(Operation::Alter, Resource::Cluster)
    }
}

/// Listings never fail authorization. They omit the entries that the caller may not describe.
impl Client {
    /// Returns all users sorted by name, or only the caller's own user if the caller may not manage users.
    pub fn users(&self) -> Vec<UserDescription> {
        let (access, own) = (&self.services.access, self.caller.principal.user());
        match self.check(Operation::Alter, Resource::Cluster) {
            Ok(()) => access.users(),
            Err(_) => Vec::from_iter(own.and_then(|name| access.user(name))),
        }
    }

    /// Returns all rules, or only those that apply to the caller if the caller may not manage rules.
    pub fn rules(&self) -> Vec<AclEntry> {
        let sees_all = self.may(Operation::Alter, Resource::Cluster);
        let applies = |rule: &&AclEntry| match self.caller.principal.user() {
            Some(user) => rule.principal == user || rule.principal == EVERYBODY,
            None => rule.principal == login::ANONYMOUS,
        };
        let catalog = self.services.node.catalog();
        let visible = catalog.acls().filter(|rule| sees_all || applies(rule));
        visible.cloned().collect()
    }

    /// Returns the user topics in the local catalog, sorted by name.
    pub fn topics(&self) -> Vec<TopicDescription> {
        let topics = self.visible(self.services.topics.all(), |it| Resource::Topic(&it.name));
        topics
            .iter()
            .map(|it| self.services.topics.described(it))
            .collect()
    }

    /// Returns a number that changes after a topic or a right has.
    pub fn topics_revision(&self) -> u64 {
        self.services.topics.applied.revision()
    }

    /// Returns true if all nodes support reconciling group members. Needs no login.
    pub fn supports_reconciling(&self) -> bool {
        let version = broker_remote::version::VERSION_OF_RECONCILING;
        self.services.node.catalog().all_understand(version)
    }

    pub fn topic_names(&self) -> Vec<model::TopicName> {
        let topics = self.visible(self.services.topics.all(), |it| Resource::Topic(&it.name));
        topics.iter().map(|it| it.name.clone()).collect()
    }

    /// Returns the topics with the offset ranges reported by their partition leaders.
    pub fn topics_detailed(&self) -> BoxFuture<'_, Vec<TopicDescription>> {
        Box::pin(async {
            let topics = self.services.admin.topics_detailed().await;
            self.visible(topics, |it| Resource::Topic(&it.name))
        })
    }

    pub fn subscribers(&self) -> Vec<TopicSubscribers> {
        self.visible(self.services.gossip.subscribers(), |it| {
            Resource::Topic(&it.topic)
        })
    }

    pub fn groups(&self) -> BoxFuture<'_, GroupList> {
        Box::pin(async {
            let mut list = self.services.groups.all_groups().await;
            let groups = self.visible(list.groups, |it| Resource::Group(&it.name));
            list.groups = groups
                .into_iter()
                .map(|it| self.visible_group(it))
                .collect();
            list
        })
    }
}

/// Queries that need no right.
impl Client {
    pub fn now(&self) -> Timestamp {
        self.services.node.time()
    }

    pub fn node(&self) -> NodeId {
        self.services.node.id()
    }

    pub fn cluster(&self) -> Option<ClusterId> {
        self.services.node.catalog().cluster()
    }

    /// Returns a warning if only some nodes encrypt their records.
    pub fn encryption_warning(&self) -> Option<String> {
        let nodes = self.services.node.catalog().unencrypted_nodes();
        nodes.map(|nodes| nodes.to_string())
    }

    /// Returns a warning about the hidden topics of a restore. Only callers who may see every topic get it.
    pub fn restore_warning(&self) -> Option<String> {
        let catalog = self.services.node.catalog();
        let mut hidden = catalog.topics_being_restored();
        let first = hidden
            .next()
            .filter(|_| self.has_all_rights() == Ok(true))?;
        let others = match hidden.count() {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        Some(format!(
            "a restore is running or was interrupted, and hides the topic '{}'{others}. Repeat `hark restore` to \
             complete it, or give a topic up with `hark topic delete`",
            first.name
        ))
    }

    pub fn default_mode(&self) -> Mode {
        self.services.node.options.default_mode
    }

    pub fn addresses(&self) -> BTreeMap<NodeId, String> {
        let nodes = self.services.node.cluster.overview().nodes.into_iter();
        let here = &self.services.node;
        let nodes = nodes.filter(|node| node.id == here.id() || !here.is_edge_link(node.id));
        let all = nodes.map(|node| (node.id, node.registered.addresses.http.clone()));
        map_of(all.filter(|(_, address)| !address.is_empty()))
    }

    /// Returns the address that each node advertises for the extra client port at this position, or `None` if it advertises
    /// none. Omits the nodes whose addresses are not known yet.
    pub fn listener_addresses(&self, index: usize) -> BTreeMap<NodeId, Option<String>> {
        self.services.directory.listener_addresses(index)
    }

    pub fn node_names(&self) -> NodeNames {
        self.services.directory.names()
    }

    /// Returns the node with this id or name. Needs a valid login where one is required, because the error lists nodes.
    pub fn resolve_node(&self, text: &str, syntax: NodeSyntax) -> Result<NodeId, NodeError> {
        self.has_all_rights()?;
        self.node_names().resolve(text, syntax)
    }

    /// Resolves the node whose replicas a reader prefers. Needs a valid login where one is required.
    pub fn resolve_replica(&self, text: &str) -> Result<NodeId, NodeError> {
        self.has_all_rights()?;
        self.node_names().resolve_known(text, NodeSyntax::Lenient)
    }

    /// Waits until this node has applied every change of a topic that was acknowledged before this call. Needs a valid
    /// login where one is required.
    pub fn refresh_topics(&self) -> Call<'_, (), TopicError> {
        Box::pin(async {
            self.has_all_rights()?;
            self.services.topics.refresh().await
        })
    }

    pub fn readiness(&self) -> Readiness {
        let node = &self.services.node;
        Readiness {
            health: node.health(),
            waits_for: node.registration.waits_for(),
            steps_aside: node.steps_aside(),
            has_majority: node.cluster.overview().has_majority,
            is_edge: self.services.node.cluster.is_edge(),
        }
    }

    /// Counts the replicas on this node that are catching up. A rolling restart should wait until this is zero.
    pub fn copies_behind(&self) -> usize {
        self.services.admin.copies_behind()
    }

    /// Returns whether the cursor's topic still exists, possibly as the predecessor of a topic that changed its mode.
    pub fn has_topic(&self, cursor: &Cursor) -> bool {
        !self.services.topics.has_no_topic(cursor)
    }
}
