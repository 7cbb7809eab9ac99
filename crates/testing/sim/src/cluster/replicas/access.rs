//! Revokes users' rights while their clients change the cluster through every node.
//!
//! An operator adds numbered users in sequence and revokes each user's rights in one of four ways. Every object that a
//! user changes has the user's number in its name, so the check is independent of how commands are authorized.

use std::sync::Arc;
use std::time::Duration;

use broker::{
    AccessError, Broker, Caller, Client, LoginOptions, NewTopic, TopicChanges, UserChanges,
};
use catalog::{AclEntry, Catalog, Command, Effect, Operation, Resource};
use login::{Account, LoginProof, Token};
use parking_lot::Mutex;
use simcluster::Machine;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::super::commands::topic_name;
use super::check::A1;
use super::world::World;
use crate::Violation;
use crate::check::ensure;

const FAULT_PHASE: Duration = Duration::from_secs(20);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of most recent users whose tokens the clients use. All but the newest have already lost their rights.
const TOKENS_IN_USE: usize = 3;

type Tokens = Arc<Mutex<Vec<(u64, Token)>>>;

/// Checks A1: a command that took effect was authorized by the catalog `before` it.
pub(super) fn a1_a_change_is_authorized(
    before: &Catalog,
    command: &Command,
) -> Result<(), Violation> {
    let any_topic = Resource::Topic("*".to_owned());
    let (name, resource) = match command.unguarded() {
        Command::SwapUser { user, .. } => (user.name.as_str(), Resource::Cluster),
        Command::PutAcl(rule) => (rule.principal.as_str(), Resource::Cluster),
        Command::CreateTopic { name, .. } | Command::PlaceTopic { name, .. } => {
            (name.as_str(), any_topic)
        }
        Command::ConfigureTopic { id, .. } | Command::DeleteTopic { id } => {
            let topic = before.topic_by_id(*id);
            (topic.map_or("", |it| it.name.as_str()), any_topic)
        }
        _ => return Ok(()),
    };
    let Some(number) = name.strip_prefix("by-").and_then(|it| it.split('-').next()) else {
        return Ok(());
    };
    let user = format!("user-{number}");
    let account = before.user(&user).map(|it| Account::decode(&it.credential));
    let account = account.and_then(Result::ok).unwrap_or_default();
    let has_rule = before.rules_of(&user).any(|it| it.resource == resource);
    let has_right = !account.tokens.is_empty() && (account.is_admin || has_rule);
    ensure(has_right, A1, || {
        format!("{user} has lost its rights, and still caused {command:?}")
    })
}

pub(super) async fn live(world: &World) -> Result<(), Violation> {
    let machines = world.machine_count();
    world.start_cluster(machines);
    world.pass(Duration::from_secs(3)).await?;
    let tokens = Tokens::default();
    let clients = (0..machines).map(|it| world.clone().change_cluster(it, Arc::clone(&tokens)));
    let mut tasks: Vec<_> = clients.map(tokio::spawn).collect();
    tasks.push(tokio::spawn(world.clone().replace_users(tokens)));
    world.storm(FAULT_PHASE).await?;
    world.heal();
    world.pass(Duration::from_secs(3)).await?;
    tasks.iter().for_each(JoinHandle::abort);
    Ok(())
}

impl World {
    /// Repeatedly creates a user with full rights and a token, then revokes the rights.
    async fn replace_users(self, tokens: Tokens) {
        self.as_owner(|it| async move { it.add_user("root", role(true)).await })
            .await;
        for number in 0..u64::MAX {
            let user = &format!("user-{number}");
            let ending = self.below(4);
            let resources = [Resource::Cluster, Resource::Topic("*".to_owned())];
            let rules = resources.map(|resource| allow_all(user, resource));
            let rules = if ending == 0 { &rules[..] } else { &[] };
            self.as_owner(|it| async move { it.add_user(user, role(rules.is_empty())).await })
                .await;
            for rule in rules {
                self.as_owner(|it| async move { it.add_rule(rule).await })
                    .await;
            }
            let token = self.as_owner(|it| async move { it.add_token(user, "t", None).await });
            let token = token.await.and_then(|(_, it)| Token::parse(it.exposed()));
            tokens.lock().extend(token.map(|token| (number, token)));
            self.think(400).await;
            self.as_owner(|it| async move {
                match ending {
                    0 => {
                        for rule in rules {
                            it.remove_rule(rule).await?;
                        }
                        Ok(())
                    }
                    1 => it.delete_user(user, false).await,
                    2 => it.revoke_token(user, "t").await,
                    _ => it.change_user(user, role(false)).await.map(drop),
                }
            })
            .await;
        }
    }

    /// Makes a change without any access check, and retries it on random nodes. Returns `None` if it is refused
    /// permanently, as when an earlier attempt has succeeded.
    async fn as_owner<T, F>(&self, change: impl Fn(Broker) -> F) -> Option<T>
    where
        F: Future<Output = Result<T, AccessError>>,
    {
        loop {
            if let Some((_, life, broker)) = self.any_broker() {
                match timeout(Duration::from_secs(1), life.run_until_exit(change(broker))).await {
                    Ok(Some(Ok(done))) => return Some(done),
                    Ok(Some(Err(error))) if !error.code().is_transient() => return None,
                    _ => {}
                }
            }
            self.think(20).await;
        }
    }

    /// Sends changes with recent tokens through one node, without awaiting the responses.
    async fn change_cluster(self, machine: Machine, tokens: Tokens) {
        loop {
            self.think(100).await;
            let age = self.below(TOKENS_IN_USE as u64) as usize;
            let token = tokens.lock().iter().rev().nth(age).cloned();
            let Some(((number, token), (life, broker))) = token.zip(self.broker_on(machine)) else {
                continue;
            };
            let anonymous = broker.client(LoginOptions::default());
            let Some(principal) = anonymous.recognise(&LoginProof::Token(token), None) else {
                continue;
            };
            let client = anonymous.for_caller(Caller {
                principal,
                ..Caller::default()
            });
            let world = self.clone();
            drop(tokio::spawn(async move {
                let changed = life.run_until_exit(world.change_something(&client, number));
                if let Ok(Some(true)) = timeout(REQUEST_TIMEOUT, changed).await {
                    world.lock().history.acknowledged += 1;
                }
            }));
        }
    }

    /// Makes a random change as `user`. Returns whether it was acknowledged.
    async fn change_something(&self, client: &Client, user: u64) -> bool {
        let kind = self.below(6);
        let serial = self.next_batch();
        let name = format!("by-{user}-{serial}");
        let topic = topic_name(&format!("by-{user}"));
        let changes = TopicChanges {
            retention: Some(Some(Duration::from_secs(3_600 + serial))),
            ..TopicChanges::default()
        };
        match kind {
            0 => client.add_user(&name, role(true)).await.is_ok(),
            1 => (client.add_rule(&allow_all(&name, Resource::Cluster)).await).is_ok(),
            2 => client.configure_topic(&topic, changes).await.is_ok(),
            3 => client.delete_topic(&topic).await.is_ok(),
            _ => client.create_topic(NewTopic::named(topic)).await.is_ok(),
        }
    }
}

fn role(is_admin: bool) -> UserChanges {
    UserChanges {
        password: None,
        is_admin: Some(is_admin),
    }
}

fn allow_all(user: &str, resource: Resource) -> AclEntry {
    AclEntry {
        principal: user.to_owned(),
        operation: Operation::All,
        resource,
        effect: Effect::Allow,
    }
}
