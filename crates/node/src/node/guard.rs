//! Watches whether this process may go on being its node. The catalog says so, or a member that refuses its calls;
//! gossip does not.

use std::sync::Arc;
use std::time::Duration;

use control::Control;
use peer::membership::Gossip;
use terminal::exit::{Exit, Failure};

use crate::wiring::{Late, Links};

/// Between two looks at what rings no bell.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Watches whether this process may go on being its node.
#[derive(Debug, Clone)]
pub(super) struct Guard {
    control: Control,
    /// Comes once this start is registered.
    gossip: Late<Arc<Gossip>>,
    links: Links,
}

impl Guard {
    pub(super) const fn new(control: Control, gossip: Late<Arc<Gossip>>, links: Links) -> Self {
        Self {
            control,
            gossip,
            links,
        }
    }

    /// There once this start is registered.
    pub(super) fn gossip(&self) -> Option<Arc<Gossip>> {
        self.gossip.now()
    }

    /// Returns once the process must end, with the reason.
    pub(super) async fn alarm(&self) -> Failure {
        let mut catalogs = self.control.watch();
        loop {
            if let Some(failure) = self.look() {
                tracing::error!(%failure, "this node must stop");
                return failure;
            }
            tokio::select! {
                _ = catalogs.changed() => {}
                () = tokio::time::sleep(LOOK_EVERY) => {}
            }
        }
    }

    fn look(&self) -> Option<Failure> {
        if let Some(why) = self.control.status().failure {
            return Some(Failure::failed(why));
        }
        if let Err(refusal) = self.control.view().admit(&self.control.claim()) {
            return Some(Failure::new(Exit::Refused, refusal.to_string()));
        }
        // A node that was removed or replaced gets no news of the catalog any more, and so not that either.
        let why = self.links.turned_away()?;
        Some(Failure::new(Exit::Refused, why))
    }
}
