//! Handles the registration requests that other nodes send through this member.

use catalog::{
    Command, CommandOutcome, PeerIdentity, Refusal, Registration, VERSION_OF_EDGES, is_edge_boot,
};
use thiserror::Error;

use crate::{Control, ProposeError};

/// The authenticated sender of a join request.
#[derive(Debug)]
pub struct JoiningNode<'a> {
    pub claim: &'a PeerIdentity,
    /// True if no certificate is required, or if the sender's certificate is valid for the requested node id. If the
    /// sender requests no id, its certificate must be valid for any id.
    pub is_named: bool,
}

/// The catalog's decision on a registration, or the error that prevented a decision.
pub type JoinResult = Result<Result<CommandOutcome, Refusal>, JoinFailure>;

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum JoinFailure {
    #[error("{0}")]
    NotNow(String),
    #[error("{0}")]
    Never(String),
}

impl Control {
    /// Proposes the registration of a new node, or of a member that has restarted.
    ///
    /// A process may register only itself, and only under an id that its certificate allows. If any member encrypts its
    /// records, a new node must encrypt its records too, unless its operator has waived that.
    ///
    /// # Errors
    /// After [`JoinFailure::NotNow`] the registration may still take effect. Retrying is safe.
    pub async fn handle_join(
        &self,
        who: &JoiningNode<'_>,
        registration: Registration,
    ) -> JoinResult {
        check(who, &registration).map_err(JoinFailure::Never)?;
        if !self.is_registered() {
            let why = "the node that was asked is about to become a member itself";
            return Err(JoinFailure::NotNow(why.to_owned()));
        }
        let encrypts = self.view().check_encryption(&registration);
        encrypts.map_err(|why| JoinFailure::Never(why.to_string()))?;
        let registered = async {
            self.enable_edges_for(&registration).await?;
            self.propose(Command::Register(registration)).await
        };
        match registered.await {
            Ok(outcome) => Ok(Ok(outcome)),
            Err(ProposeError::Refused(refusal)) => Ok(Err(refusal)),
            Err(ProposeError::Unavailable(why)) => Err(JoinFailure::NotNow(why)),
        }
    }

    /// Raises the cluster's version before the first edge node registers. A release that does not support edge nodes
    /// then refuses the catalog, instead of making that node a voter.
    pub(crate) async fn enable_edges_for(
        &self,
        registration: &Registration,
    ) -> Result<(), ProposeError> {
        if !is_edge_boot(registration.boot) || self.view().version() >= VERSION_OF_EDGES {
            return Ok(());
        }
        let version = VERSION_OF_EDGES;
        self.propose(Command::RaiseVersion { version })
            .await
            .map(drop)
    }

    /// Returns whether the local catalog contains this node. The node that founds a cluster must not admit others
    /// before then, or one of them could be assigned its id.
    fn is_registered(&self) -> bool {
        let identity = self.identity();
        let catalog = self.view();
        let node = identity.node().and_then(|id| catalog.node(id));
        node.is_some_and(|node| node.storage == identity.storage)
    }
}

fn check(who: &JoiningNode<'_>, registration: &Registration) -> Result<(), String> {
    let claim = who.claim;
    if (claim.storage, claim.boot) != (registration.storage, registration.boot) {
        return Err("a node can register only itself".to_owned());
    }
    match (who.is_named, registration.id) {
        (true, _) => Ok(()),
        (false, Some(id)) => Err(format!("the certificate is not that of node {id}")),
        (false, None) => Err(
            "the certificate is for one certain id: start the node with --id, or give it a \
             certificate for any id (hark init --any)"
                .to_owned(),
        ),
    }
}
