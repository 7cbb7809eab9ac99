//! `hark backup` and `hark restore`.
//!
//! [`save`] copies a running cluster into a [`directory`], and [`restore`] copies it back, after `check` has read every
//! file. Both talk to the cluster through `calls`. The crate `archive` has the types of calls and files.

mod calls;
mod check;
mod directory;
mod meter;
pub mod restore;
pub mod save;

use std::sync::Arc;

use model::TopicName;
use seglog::Sealer;
use terminal::exit::Failure;

/// The keys that encrypt a backup.
pub type Keys = Option<Arc<Sealer>>;

fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    model::Entropy::fill(&system::OsEntropy, &mut bytes);
    bytes
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Adds a topic's name to a failure.
fn in_topic(name: &TopicName) -> impl FnOnce(Failure) -> Failure {
    move |it| Failure::new(it.exit, format!("topic '{name}': {it}"))
}
