//! How a node comes to its cluster: it founds one, joins one, or registers again with the one it was in.

mod ask;
mod checks;
pub(crate) mod messages;
mod progress;
mod search;
mod seeking;
mod sources;

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catalog::{Catalog, Node, Refusal};
use control::{Control, ControlError, Introduction};
use model::{ClusterId, NodeId};
use peer::Target;
use serde::Serialize;
use system::SystemClock;
use tokio::time::Instant;

use self::ask::{Applicant, Unanswered, ask};
use self::checks::{Duplicate, check_wanted, missed_recovery};
use self::messages::{Answer, Candidate, Question, Stage};
use self::progress::Heard;
pub(crate) use self::progress::Progress;
pub(crate) use self::search::Seeker;
use self::search::{Found, Search};
use self::seeking::Rules;
use self::sources::Sources;
use crate::PeerAddress;
use crate::discovery;
use crate::error::{Result, StartError};
use crate::plan::ClusterPlan;
use crate::ports::Own;
use crate::transport::Links;

/// A member that starts again tells others where it is this often, until the cluster has registered it.
const ANNOUNCE_EVERY: Duration = Duration::from_secs(1);
/// How often a running node looks for those that are down.
const LOOK_EVERY: Duration = Duration::from_secs(3);
/// How long a restarted node that reaches a majority keeps readers waiting. A majority may answer and still agree on
/// nothing, as on full disks.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);
/// Longest wait for who it was that has just answered.
const WHO_TIMEOUT: Duration = Duration::from_secs(1);

/// The way in which a node entered its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Entry {
    Founded,
    Joined,
    /// The node was already a member before this boot.
    Resumed,
}

/// Registers this start of a node with its cluster.
#[derive(Debug)]
pub(crate) struct Join {
    pub control: Control,
    pub links: Links,
    /// None on a node that was a member when it started.
    pub seeker: Option<Arc<Seeker>>,
    pub progress: Progress,
    pub sources: Sources,
    introduction: Introduction,
    /// Where others reach this node.
    address: PeerAddress,
    /// When a majority of the voters first answered this start.
    majority_since: OnceLock<Instant>,
    on_wait: fn(&str),
}

impl Join {
    pub(crate) fn new(
        plan: &ClusterPlan,
        own: &Own,
        control: &Control,
        links: &Links,
        clock: SystemClock,
        on_wait: fn(&str),
    ) -> Self {
        let discovery = |service| discovery::Client::new(service, &own.addresses);
        let sources = Sources {
            list: plan.peers.clone(),
            discovery: plan.discovery.clone().map(discovery),
        };
        let rules = Rules {
            bootstrap: plan.bootstrap,
            may_stand_alone: sources.may_stand_alone(),
        };
        let mut join = Self {
            control: control.clone(),
            links: links.clone(),
            seeker: None,
            progress: Progress::default(),
            sources,
            introduction: Introduction {
                id: plan.wanted,
                site: plan.site,
                addresses: own.addresses.clone(),
                rack: plan.rack.clone(),
            },
            address: own.peer.clone(),
            majority_since: OnceLock::new(),
            on_wait,
        };
        if control.identity().member.is_none() {
            let seeker = Seeker::new(join.question(), rules, Arc::new(clock));
            join.seeker = Some(Arc::new(seeker));
        }
        join
    }

    /// Returns when this start is registered and the local catalog holds it, however long that takes.
    ///
    /// # Errors
    /// When the cluster does not want this node, with what to do about it.
    pub(crate) async fn run(&self) -> Result<Entry> {
        let entry = match &self.seeker {
            Some(seeker) => self.search(Arc::clone(seeker)).await?,
            None => self.resume().await?,
        };
        self.wait_for_catalog().await?;
        self.progress.set_registered();
        Ok(entry)
    }

    /// Says what the node waits for, to clients that come before it has a cluster.
    pub(crate) fn waits_for(&self) -> impl Fn() -> String + Clone + use<> {
        let seeker = self.seeker.clone();
        move || match &seeker {
            Some(seeker) => seeker.waits_for(),
            None => "its cluster".to_owned(),
        }
    }

    /// A data directory keeps its id; asking for another one is a mistake.
    fn check_id(&self) -> Result {
        let mine = self.control.identity().node();
        match (mine, self.introduction.id) {
            (Some(registered), Some(wanted)) if registered != wanted => {
                Err(Refusal::OtherId { registered }.into())
            }
            _ => Ok(()),
        }
    }

    async fn resume(&self) -> Result<Entry> {
        self.check_id()?;
        let mut told = String::new();
        if self.control.view().nodes().count() <= 1 {
            self.wait_for_duplicates(&mut told).await?;
        }
        let mut telling = std::pin::pin!(self.announce());
        loop {
            let registered = tokio::select! {
                registered = self.control.register(&self.introduction) => registered,
                failure = &mut telling => return Err(failure),
            };
            match registered {
                Ok(_) => return Ok(Entry::Resumed),
                Err(ControlError::Unavailable(why)) => self.tell(&why, &mut told),
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// A single voter would register itself at once, so it first asks whether a duplicate of it runs.
    async fn wait_for_duplicates(&self, told: &mut String) -> Result {
        let mut known = self.ask_around(BTreeSet::new()).await?;
        while self.progress.has_duplicate() {
            self.tell("both would agree with themselves", told);
            tokio::time::sleep(ANNOUNCE_EVERY).await;
            known = self.ask_around(known).await?;
        }
        Ok(())
    }

    async fn search(&self, seeker: Arc<Seeker>) -> Result<Entry> {
        let registration = self.control.registration(&self.introduction).await;
        let applicant = Applicant {
            peers: self.links.peers().clone(),
            registration: registration?,
        };
        let search = Search::new(seeker, Arc::new(applicant), self.sources.clone());
        match search.run(self.on_wait).await? {
            Found::Founder => self.found().await,
            Found::Joined(taken) => {
                let joined = self.control.joined(&taken).await;
                Ok(joined.map(|()| Entry::Joined)?)
            }
        }
    }

    fn question(&self) -> Question {
        let identity = self.control.identity();
        Question {
            who: Candidate {
                wanted: identity.node().or(self.introduction.id),
                storage: identity.storage,
            },
            address: self.address.clone(),
        }
    }

    async fn found(&self) -> Result<Entry> {
        let mut told = String::new();
        let mut founded = self.control.found(&self.introduction).await;
        while let Err(ControlError::Unavailable(why)) = founded {
            self.tell(&why, &mut told);
            founded = self.control.register(&self.introduction).await;
        }
        founded?;
        if let Some(member) = self.control.identity().member {
            tracing::info!(cluster = %member.cluster, "founded a cluster");
        }
        Ok(Entry::Founded)
    }

    /// Says for what this start waits, if that is news.
    fn tell(&self, why: &str, told: &mut String) {
        let me = self.control.identity().node();
        let voters = self.control.status().voters;
        let waits_for = me.and_then(|me| self.progress.waits_for(me, &voters));
        let waits_for = waits_for.unwrap_or_else(|| "the cluster".to_owned());
        tracing::warn!(waits_for, why, "not registered yet");
        if *told != waits_for {
            (self.on_wait)(&waits_for);
            *told = waits_for;
        }
    }

    /// Waits until the catalog that is here knows this start. When that takes long, the others are asked
    /// meanwhile: a node that was removed just after it joined gets no catalog updates, not even that one.
    ///
    /// # Errors
    /// When the cluster does not want this node any more.
    async fn wait_for_catalog(&self) -> Result {
        let (mine, boot) = (self.control.identity().node(), self.control.boot());
        let mut views = self.control.watch();
        let seen = views.wait_for(|catalog| {
            let node = mine.and_then(|id| catalog.node(id));
            node.is_some_and(|node| node.boot == boot)
        });
        let asking = async {
            tokio::time::sleep(ANNOUNCE_EVERY).await;
            self.announce().await
        };
        tokio::select! {
            // It fails only when control ends, which the next call reports.
            _ = seen => Ok(()),
            failure = asking => Err(failure),
        }
    }

    /// Tells the others where this node is, and learns where they are. Ends only when this node is not
    /// wanted.
    async fn announce(&self) -> StartError {
        let mut told = BTreeSet::new();
        loop {
            told = match self.ask_around(told).await {
                Ok(told) => told,
                Err(failure) => return failure,
            };
            tokio::time::sleep(ANNOUNCE_EVERY).await;
        }
    }

    /// Asks everybody once; where else there may be nodes, as they say.
    async fn ask_around(&self, told: BTreeSet<PeerAddress>) -> Result<BTreeSet<PeerAddress>> {
        let told_of = self.told_of().await;
        let answers = self.ask_at(told_of.iter().cloned().chain(told)).await;
        let mut readable_with = None;
        if let Some(member) = self.control.identity().member {
            let each = answers.iter();
            let each = each.map(|(answer, address)| (answer, told_of.contains(address)));
            check_wanted(member.cluster, each)?;
            readable_with = self.note_answers(member.cluster, &answers).await?;
        }
        let heard = answers.into_iter();
        let known = heard
            .flat_map(|(answer, address)| self.hear(answer, address))
            .collect();
        // After `hear`, which records the current addresses of the members.
        if let Some(members) = readable_with {
            self.admit_readers(members).await;
        }
        Ok(known)
    }

    /// Lets clients read before this start is registered, unless the local catalog may accept logins that the cluster has
    /// ended. Registering brings the catalog up to date.
    async fn admit_readers(&self, members: BTreeSet<NodeId>) {
        if self.progress.is_readable() {
            return;
        }
        let voters = self.control.status().voters;
        let me = self.control.identity().node();
        if self.control.view().users().next().is_some()
            && me.is_some_and(|me| self.progress.has_majority(me, &voters))
        {
            if self.majority_since.get_or_init(Instant::now).elapsed() < CATCH_UP_TIMEOUT {
                return;
            }
            tracing::warn!(
                timeout_s = CATCH_UP_TIMEOUT.as_secs(),
                "could not catch up with the cluster in time; serving readers with the users and rules from before this start"
            );
        }
        if self.control.has_missed_first_user(members).await {
            tracing::info!(
                "the cluster got its first user while this node was down; clients wait until it has caught up"
            );
        } else {
            self.progress.set_member();
        }
    }

    /// Asks at these addresses, and wherever else there may be nodes.
    async fn ask_at(
        &self,
        more: impl Iterator<Item = PeerAddress>,
    ) -> Vec<(Result<Answer, Unanswered>, PeerAddress)> {
        let question = self.question();
        let mut addresses = self.links.book().everywhere(&self.control.view());
        addresses.extend(more);
        addresses.remove(&self.address);
        let asks = addresses.into_iter().map(|address| {
            let answer = ask(self.links.peers(), &address, &question);
            async move { (answer.await, address) }
        });
        futures_util::future::join_all(asks).await
    }

    /// Tells nodes that are down where this one is, for as long as it runs. They may have started again at
    /// other addresses, know only the old one of this node, and wait for its vote.
    pub(crate) async fn look_for_others(&self) {
        let mut catalogs = self.control.watch();
        let is_any_down = |catalog: &Arc<Catalog>| catalog.nodes().any(|node| node.fenced);
        while catalogs.wait_for(is_any_down).await.is_ok() {
            let told_of = self.told_of().await;
            for (answer, address) in self.ask_at(told_of.into_iter()).await {
                self.hear(answer, address);
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Records the answers, none of which has refused this node. Returns the members that answered if clients may read what
    /// this node holds: it is a member by its own catalog, and no other process has the same data directory.
    ///
    /// # Errors
    /// When such a process is the registered one.
    async fn note_answers(
        &self,
        mine: ClusterId,
        answers: &[(Result<Answer, Unanswered>, PeerAddress)],
    ) -> Result<Option<BTreeSet<NodeId>>> {
        let (identity, catalog) = (self.control.identity(), self.control.view());
        let known = identity.node().and_then(|id| catalog.node(id));
        let known = known.filter(|known| known.storage == identity.storage);
        let missed = answers
            .iter()
            .find_map(|(answer, _)| missed_recovery(answer));
        let mut heard = Heard {
            missed_recovery: missed.map(|rejection| rejection.reason.clone()),
            ..Heard::default()
        };
        for (answer, address) in answers {
            let Some(Answer { who, .. }) = member_of(mine, answer) else {
                continue;
            };
            heard.members.extend(who.wanted);
            if who.storage != identity.storage {
                continue;
            }
            match self.duplicate_at(address, known.map(Arc::as_ref)).await {
                Duplicate::Myself => {}
                Duplicate::Waiting => heard.duplicate = Some(address.clone()),
                Duplicate::Registered(id) => {
                    let there = address.to_string();
                    return Err(Refusal::AlreadyRunning(id, there).into());
                }
            }
        }
        let may_be_read =
            identity.confirmed.is_some() && known.is_some() && heard.duplicate.is_none();
        let members = may_be_read.then(|| heard.members.clone());
        self.progress.set_heard(heard);
        Ok(members)
    }

    /// Who has the same data directory there.
    async fn duplicate_at(&self, address: &PeerAddress, known: Option<&Node>) -> Duplicate {
        let there = Target::anybody(address.to_string());
        match self.links.peers().who(&there, WHO_TIMEOUT).await {
            Ok(claim) => Duplicate::of(&claim, self.control.boot(), known),
            // It has just answered; until it says more it may be anybody.
            Err(_) => Duplicate::Waiting,
        }
    }

    /// The peers that a person or the discovery service names.
    async fn told_of(&self) -> BTreeSet<PeerAddress> {
        let entries = self.sources.look().await;
        let listed = entries.into_iter().filter_map(|entry| entry.addresses.ok());
        listed.flatten().collect()
    }

    /// Where else there may be nodes, as one of the same cluster says.
    fn hear(&self, answer: Result<Answer, Unanswered>, address: PeerAddress) -> Vec<PeerAddress> {
        let mine = self.control.identity().member;
        let Ok(Answer { who, stage, known }) = answer else {
            return Vec::new();
        };
        if mine.is_none_or(|mine| stage != Stage::Member(mine.cluster)) {
            return Vec::new();
        }
        if let Some(id) = who.wanted {
            self.links.book().hear(id, address, &self.control.view());
        }
        known
    }
}

/// The answer of a member of this cluster.
fn member_of(mine: ClusterId, answer: &Result<Answer, Unanswered>) -> Option<&Answer> {
    let answer = answer.as_ref().ok();
    answer.filter(|answer| answer.stage == Stage::Member(mine))
}
