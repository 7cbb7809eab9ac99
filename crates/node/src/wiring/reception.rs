//! Answers what other nodes ask, service by service.

use std::sync::Arc;

use ::broker::Broker;
use bytes::Bytes;
use catalog::Registration;
use control::{Control, Joined, Newcomer, NotJoined};
use futures_util::future::BoxFuture;
use model::{ClusterId, NodeId};
use peer::membership::Gossip;
use peer::{Caller, Release, Service, Services};

use super::links::LooseLinks;
use super::{AddressBook, Gate, Late, links};
use crate::finding::{Answer, Candidate, Question, Seeker, Stage, decode_join, encode_joined};

/// Answers what other nodes ask. An empty answer is none.
#[derive(Debug)]
pub(crate) struct Reception {
    /// Knows whether this node is a member, and of what.
    pub control: Control,
    /// Where others are.
    pub book: Arc<AddressBook>,
    /// Answers for a node that is not a member yet.
    pub seeker: Late<Arc<Seeker>>,
    /// Comes once the node is registered.
    pub gossip: Late<Arc<Gossip>>,
    /// Comes once the store has recovered.
    pub broker: Late<Broker>,
    /// For calls that are passed on.
    pub links: LooseLinks,
}

impl Services for Reception {
    fn handle(&self, from: Caller, service: Service, body: Bytes) -> BoxFuture<'_, Bytes> {
        Box::pin(async move {
            match (service, from.node()) {
                (Service::Discover, node) => self.discover(node, &body),
                (Service::Join, _) => encode_joined(&self.join(&from, &body).await),
                (Service::Control, Some(node)) => {
                    links::answer(&self.control, node, from.claim.boot, body).await
                }
                (Service::Broker, Some(node)) => {
                    self.broker.wait().await.serve_peer(node, body).await
                }
                (Service::MemberSync, Some(_)) => {
                    let answer = self.gossip.wait().await.answer(body).await;
                    answer.unwrap_or_default()
                }
                (Service::Relay, Some(_)) => self.links.pass_on(from.claim, body).await,
                (Service::Passed, Some(_)) => {
                    let gate = Gate(self.control.clone());
                    peer::answer_passed(self, &gate, from, body).await
                }
                // A ping is answered by the connection; the rest is for members only, which the
                // connection has checked.
                _ => Bytes::new(),
            }
        })
    }
}

impl Reception {
    fn discover(&self, from: Option<NodeId>, body: &[u8]) -> Bytes {
        let question = match Question::decode(body) {
            Ok(question) => question,
            Err(error) => {
                tracing::debug!(%error, "a question that cannot be read");
                return Bytes::new();
            }
        };
        if let Some(id) = from {
            let address = question.address.clone();
            self.book.hear(id, address, &self.control.view());
        }
        let identity = self.control.identity();
        let answer = match identity.member {
            Some(member) => Some(self.of_member(member.cluster)),
            None => self
                .seeker
                .now()
                .and_then(|seeker| seeker.answer(&question)),
        };
        let Some(mut answer) = answer else {
            return Bytes::new();
        };
        // On another machine they would lead it to itself.
        if !question.address.is_loopback() {
            answer.known.retain(|address| !address.is_loopback());
        }
        answer.encode()
    }

    fn of_member(&self, cluster: ClusterId) -> Answer {
        let identity = self.control.identity();
        let known = self.book.everywhere(&self.control.view());
        Answer {
            who: Candidate {
                wanted: identity.node(),
                storage: identity.storage,
            },
            stage: Stage::Member(cluster),
            known: known.into_iter().collect(),
        }
    }

    async fn join(&self, from: &Caller, body: &[u8]) -> Joined {
        let registration = match decode_join(body) {
            Ok(registration) => registration,
            Err(error) => return Err(NotJoined::Never(error.to_string())),
        };
        self.check_release(from, &registration)?;
        let is_named = match registration.id {
            Some(id) => from.may_be(id),
            // Which id it will get is not known yet: only a certificate for any id will do.
            None => from.may_be(NodeId(0)) && from.may_be(NodeId(1)),
        };
        let newcomer = Newcomer {
            claim: &from.claim,
            is_named,
        };
        self.control.handle_join(&newcomer, registration).await
    }

    /// A new node must understand what the cluster has agreed on: it could neither read that nor say so.
    fn check_release(&self, from: &Caller, registration: &Registration) -> Result<(), NotJoined> {
        let catalog = self.control.view();
        let mut nodes = catalog.nodes();
        let is_known = nodes.any(|node| node.storage == registration.storage);
        let understood = from.release.as_ref().map_or(0, |release| release.commands);
        if is_known || understood >= catalog.version() {
            return Ok(());
        }
        let theirs = from
            .release
            .as_ref()
            .map_or("an older release", |it| &it.version);
        Err(NotJoined::Never(format!(
            "the cluster uses what {theirs} of hark does not know; start the node with the release of the others, {}",
            Release::own().version
        )))
    }
}
