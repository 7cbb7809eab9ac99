//! The mode of a topic as an option.

use clap::ValueEnum;
use http_api::ModeName;
use model::Mode;
use serde::Deserialize;

/// The word for a mode.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ModeArg {
    Leader,
    Gossip,
}

impl ModeArg {
    /// What it means.
    pub const fn mode(self) -> Mode {
        match self {
            Self::Leader => Mode::Leader,
            Self::Gossip => Mode::Gossip,
        }
    }

    /// As servers read it.
    pub const fn name(self) -> ModeName {
        match self {
            Self::Leader => ModeName::Leader,
            Self::Gossip => ModeName::Gossip,
        }
    }
}
