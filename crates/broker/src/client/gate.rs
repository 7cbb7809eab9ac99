//! The only way from a client to the services, and the few facts that need no right.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use login::{AclEntry, EVERYBODY, Proof};
use model::{ClusterId, Mode, NodeId, Timestamp};
use seglog::Health;
use wire::cursor::Cursor;

use super::{Call, Caller, Operation, Resource};
use crate::access::{Claim, Permit, Principal, Right};
use crate::api::{
    Assignment, GroupDescription, GroupList, GroupMember, LoginMode, LoginOptions,
    TopicDescription, TopicSubscribers, UserDescription,
};
use crate::directory::{NodeNames, NodeSyntax};
use crate::environment::ClusterError;
use crate::error::{AccessError, Denied, FetchError, NodeError, Outage, PermissionError};
use crate::services::Services;

/// The broker as one caller may use it. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Client {
    services: Arc<Services>,
    login: Arc<LoginOptions>,
    caller: Caller,
}

/// What a health check needs to know.
#[derive(Debug, Clone)]
pub struct Readiness {
    /// Whether the store takes appends.
    pub health: Health,
    /// See [`NodeStatus::waits_for`](crate::NodeStatus::waits_for).
    pub waits_for: Option<String>,
    /// Whether a majority of the voters answers this node.
    pub has_majority: bool,
}

/// Why a node is not ready.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Obstacle<'a> {
    /// Its store has stopped, for this reason.
    StoreFailed(&'a str),
    /// The cluster has not registered its start; it waits for this.
    NotRegistered(&'a str),
    /// It reaches no majority of the voters.
    NoMajority,
}

impl Readiness {
    /// Why clients should not use this node, if there is a reason. A node with a full disk still serves readers.
    #[must_use]
    pub fn obstacle(&self) -> Option<Obstacle<'_>> {
        match (&self.health, &self.waits_for) {
            (Health::Failed(why), _) => Some(Obstacle::StoreFailed(why)),
            (_, Some(what)) => Some(Obstacle::NotRegistered(what)),
            _ => (!self.has_majority).then_some(Obstacle::NoMajority),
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

    /// A client for another caller.
    #[must_use]
    pub fn for_caller(&self, caller: Caller) -> Self {
        Self {
            caller,
            ..Self::new(Arc::clone(&self.services), Arc::clone(&self.login))
        }
    }

    /// Who this client acts for.
    pub const fn caller(&self) -> &Caller {
        &self.caller
    }

    /// Checks the right for something that a door does without the broker.
    pub fn check(&self, operation: Operation, resource: Resource<'_>) -> Result<(), Denied> {
        self.authorize(operation, resource).map(drop)
    }

    /// The services, if the caller may do this.
    pub(super) fn authorize(
        &self,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<&Arc<Services>, Denied> {
        let (access, principal) = (&self.services.access, &self.caller.principal);
        access.check(&self.login, principal, operation, resource)?;
        Ok(&self.services)
    }

    /// Returns the services and the permit for a change, if the caller has the right.
    pub(super) fn authorize_change<'a>(
        &'a self,
        right: Right<'a>,
    ) -> Result<(&'a Arc<Services>, Permit<'a>), Denied> {
        let permit = self.permit(right);
        permit.check()?;
        Ok((&self.services, permit))
    }

    /// Returns the services if a fresh catalog gives the caller the right. For destructive changes outside the catalog.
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

    /// Returns the permit for a change that an operation may come to need, without checking it.
    pub(super) fn permit<'a>(&'a self, right: Right<'a>) -> Permit<'a> {
        // No user or rule can take the owner's rights away.
        if self.caller.principal.is_owner() {
            return Permit::Node;
        }
        Permit::Client(Claim {
            access: &self.services.access,
            options: &self.login,
            principal: &self.caller.principal,
            right,
        })
    }

    /// Returns the warnings for a rule that was added through this node.
    pub(super) fn rule_warnings(&self, rule: &AclEntry) -> Vec<&'static str> {
        login::rule_warnings(rule, &self.services.node.catalog(), self.login.is_required)
    }

    /// The result of a read that may wait, unless `check` fails before it is there.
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

    /// Returns once `check` fails, for what a door keeps open. It is asked whenever the caller's rights may have changed.
    pub async fn until_denied(&self, check: impl Fn() -> Result<(), Denied>) -> Denied {
        let access = &self.services.access;
        access.until_denied(&self.caller.principal, check).await
    }

    /// Refuses a cursor of a topic that the caller may not read. One of no topic is refused, or ignored, later.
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

    /// A group without the topics that the caller may not describe.
    pub(super) fn visible_of(&self, mut group: GroupDescription) -> GroupDescription {
        group.commits = self.visible(group.commits, |it| Resource::Topic(&it.topic));
        group.uncommitted = self.visible(group.uncommitted, |it| Resource::Topic(&it.topic));
        for GroupMember { partitions, .. } in &mut group.members {
            *partitions = self.visible(std::mem::take(partitions), |it| Resource::Topic(&it.0));
        }
        group
    }

    /// Drops the entries of a list that the caller may not describe.
    fn visible<T>(&self, mut all: Vec<T>, resource: fn(&T) -> Resource<'_>) -> Vec<T> {
        all.retain(|it| self.check(Operation::Describe, resource(it)).is_ok());
        all
    }
}

/// Logging in.
impl Client {
    /// The principal of a client that [`log_in`](Self::log_in) would let in at once.
    pub fn recognise(&self, proof: &Proof, client: Option<IpAddr>) -> Option<Principal> {
        self.services.access.recognise(&self.login, proof, client)
    }

    /// Checks who a client is. Without a proof it is anonymous, if the node lets such clients in.
    pub fn log_in<'a>(
        &'a self,
        proof: &'a Proof,
        client: Option<IpAddr>,
    ) -> Call<'a, Principal, AccessError> {
        Box::pin(self.services.access.log_in(&self.login, proof, client))
    }

    /// Whether the caller may do everything; an error if it has to log in, or to do so again.
    pub fn has_all_rights(&self) -> Result<bool, Denied> {
        let (services, principal) = (&self.services, &self.caller.principal);
        let catalog = services.node.catalog();
        services
            .access
            .has_all_rights(&self.login, principal, &catalog)
    }

    /// Whether clients have to log in.
    pub fn login_mode(&self) -> LoginMode {
        let catalog = self.services.node.catalog();
        self.services.access.mode(&self.login, &catalog)
    }

    /// Returns whether clients without a login may change users and rules.
    pub fn is_open_to_takeover(&self) -> bool {
        let anonymous = self.for_caller(Caller::default());
        anonymous.check(Operation::Alter, Resource::Cluster).is_ok()
    }
}

/// Lists are never refused. They leave out what the caller may not describe.
impl Client {
    /// The users, by name: all for those who may change them, and else the caller's own.
    pub fn users(&self) -> Vec<UserDescription> {
        let (access, own) = (&self.services.access, self.caller.principal.user());
        match self.check(Operation::Alter, Resource::Cluster) {
            Ok(()) => access.users(),
            Err(_) => Vec::from_iter(own.and_then(|name| access.user(name))),
        }
    }

    /// The rules: all for those who may change them, and else those that apply to the caller.
    pub fn rules(&self) -> Vec<AclEntry> {
        let sees_all = self.check(Operation::Alter, Resource::Cluster).is_ok();
        let applies = |rule: &&AclEntry| match self.caller.principal.user() {
            Some(user) => rule.principal == user || rule.principal == EVERYBODY,
            None => rule.principal == login::ANONYMOUS,
        };
        let catalog = self.services.node.catalog();
        let visible = catalog.acls().filter(|rule| sees_all || applies(rule));
        visible.cloned().collect()
    }

    /// The topics of users, by name, as far as this node knows them.
    pub fn topics(&self) -> Vec<TopicDescription> {
        let topics = self.visible(self.services.topics.all(), |it| Resource::Topic(&it.name));
        topics
            .iter()
            .map(|it| self.services.topics.described(it))
            .collect()
    }

    /// Only their names.
    pub fn topic_names(&self) -> Vec<model::TopicName> {
        let topics = self.visible(self.services.topics.all(), |it| Resource::Topic(&it.name));
        topics.iter().map(|it| it.name.clone()).collect()
    }

    /// The topics, with what the leaders of their partitions hold.
    pub fn topics_detailed(&self) -> BoxFuture<'_, Vec<TopicDescription>> {
        Box::pin(async {
            let topics = self.services.admin.topics_detailed().await;
            self.visible(topics, |it| Resource::Topic(&it.name))
        })
    }

    /// The topics and their subscribed nodes, by name.
    pub fn subscribers(&self) -> Vec<TopicSubscribers> {
        self.visible(self.services.gossip.subscribers(), |it| {
            Resource::Topic(&it.topic)
        })
    }

    /// The groups, and the coordinators whose groups are missing.
    pub fn groups(&self) -> BoxFuture<'_, GroupList> {
        Box::pin(async {
            let mut list = self.services.groups.all_groups().await;
            let groups = self.visible(list.groups, |it| Resource::Group(&it.name));
            list.groups = groups.into_iter().map(|it| self.visible_of(it)).collect();
            list
        })
    }
}

/// What every caller may know.
impl Client {
    /// The time that a record would get now.
    pub fn now(&self) -> Timestamp {
        self.services.node.time()
    }

    /// The id of this node.
    pub fn node(&self) -> NodeId {
        self.services.node.id()
    }

    /// The id of its cluster.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.services.node.catalog().cluster()
    }

    /// The mode of a new topic, unless set.
    pub fn default_mode(&self) -> Mode {
        self.services.node.options.default_mode
    }

    /// Where clients reach the nodes that have announced an address.
    pub fn addresses(&self) -> BTreeMap<NodeId, String> {
        let nodes = self.services.node.cluster.overview().nodes.into_iter();
        let all = nodes.map(|node| (node.id, node.registered.addresses.http.clone()));
        all.filter(|(_, address)| !address.is_empty()).collect()
    }

    /// Returns the names of the nodes.
    pub fn node_names(&self) -> NodeNames {
        self.services.directory.names()
    }

    /// Returns the node with this id or name. The error lists the nodes, so the caller must be logged in if that is required.
    pub fn resolve_node(&self, text: &str, syntax: NodeSyntax) -> Result<NodeId, NodeError> {
        self.has_all_rights()?;
        self.node_names().resolve(text, syntax)
    }

    /// Whether the node can serve clients.
    pub fn readiness(&self) -> Readiness {
        let node = &self.services.node;
        Readiness {
            health: node.health(),
            waits_for: node.registration.waits_for(),
            has_majority: node.cluster.overview().has_majority,
        }
    }

    /// How many copies on this node still have to catch up. Another node should not be stopped before they have.
    pub fn copies_behind(&self) -> usize {
        self.services.admin.copies_behind()
    }

    /// Whether the topic of a cursor exists. It may have another name by now, after a change of its mode.
    pub fn has_topic(&self, cursor: &Cursor) -> bool {
        !self.services.topics.has_no_topic(cursor)
    }
}
