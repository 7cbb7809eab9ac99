//! The mode of a topic as an option.

use clap::ValueEnum;
use http_api::ModeName;
use model::Mode;
use serde::Deserialize;

/// A topic mode on the command line or in the settings file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ModeArg {
    Leader,
    Gossip,
}

impl ModeArg {
    pub const fn mode(self) -> Mode {
        match self {
            Self::Leader => Mode::Leader,
            Self::Gossip => Mode::Gossip,
        }
    }

    pub const fn name(self) -> ModeName {
        match self {
            Self::Leader => ModeName::Leader,
            Self::Gossip => ModeName::Gossip,
        }
    }
}
