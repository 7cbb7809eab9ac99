//! `hark node recover`: restarts Raft from one surviving node after a majority of the voters is lost permanently.
//!
//! Operates on the data directory of a stopped node. Without `--yes` it only prints the node's state, so that the
//! operator can compare survivors.

mod living;
mod show;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use ::broker::environment::{Entropy as _, OsEntropy};
use clap::Args;
use control::{RecoverError, SqliteStore, StoppedNode};
use model::ClusterId;
use serve::lock_directory;
use terminal::context::block_on;
use terminal::exit::{Exit, Failure, FailureContext as _, Outcome};
use terminal::output::{Format, Out};
use user_input::settings::Settings;

use self::show::{RecoveryAction, RecoveryReport};

#[derive(Debug, Args)]
pub(crate) struct RecoverArgs {
    /// Data directory of the stopped node [default: ./hark-data].
    #[arg(long, env = "HARK_DATA", value_name = "DIR")]
    data: Option<PathBuf>,
    /// Rejoin the cluster with this id, which was recovered from another node, or restored while this one was away.
    #[arg(long, env = "HARK_NODE_RECOVER_REJOIN", value_name = "CLUSTER")]
    rejoin: Option<ClusterId>,
    /// Recover now. Without this, the command only shows this node's state and the possible losses.
    #[arg(long)]
    yes: bool,
}

pub(crate) fn run(args: RecoverArgs, settings: &Settings, data: Option<PathBuf>) -> Outcome {
    let data = args.data.or(data);
    let data = data.unwrap_or_else(|| PathBuf::from("hark-data"));
    let mut out = Out::new(settings.format)?;
    block_on(Box::pin(act(
        &data,
        args.rejoin,
        args.yes,
        settings,
        &mut out,
    )))
}

async fn act(
    data: &Path,
    rejoin: Option<ClusterId>,
    is_confirmed: bool,
    settings: &Settings,
    out: &mut Out,
) -> Outcome {
    check_databases_exist(data)?;
    // Prevents a node from starting on this directory.
    let _lock = lock_directory(data)?;
    let store = SqliteStore::open(&SqliteStore::path_in(data));
    let store = Arc::new(store.map_err(|error| refused(error.into()))?);
    let survivor = StoppedNode::read(store).await.map_err(refused)?;

    let action = match rejoin {
        None => RecoveryAction::Recover,
        Some(cluster) if survivor.is_stranded_from(cluster) => {
            RecoveryAction::JoinRestored(cluster)
        }
        Some(cluster) => RecoveryAction::Rejoin(cluster),
    };
    let checked = match action {
        RecoveryAction::Recover => survivor.check(),
        RecoveryAction::JoinRestored(_) => Ok(()),
        RecoveryAction::Rejoin(cluster) => survivor.check_rejoin(cluster),
    };
    checked.map_err(refused)?;

    let mut answer = RecoveryReport::of(data, &survivor);
    if out.format == Format::Table {
        out.line(&answer.text(action))?;
        out.flush()?;
    }

    if action == RecoveryAction::Recover {
        living::check(&survivor, &settings.access.resolve()?).await?;
    }

    if is_confirmed {
        let cluster = match action {
            RecoveryAction::Recover => survivor.recover(random()).await,
            RecoveryAction::Rejoin(cluster) => {
                if survivor.catalog().is_edge(survivor.member().raft_id.node()) {
                    node::former::mark_rejoined(data).while_doing("mark the data directory")?;
                }
                survivor.rejoin(cluster).await.map(|()| cluster)
            }
            RecoveryAction::JoinRestored(cluster) => {
                let former = survivor.member().cluster;
                // Closes the database.
                drop(survivor);
                node::former::set_aside(data, former).while_doing("set the node's data aside")?;
                Ok(cluster)
            }
        };
        answer.becomes = Some(cluster.map_err(refused)?.to_string());
    }

    out.show_text(&answer, || answer.next_steps(action))
}

/// Checks that both databases exist. Opening a missing one would create it, and without `hark.db` the node could not
/// start after the recovery.
fn check_databases_exist(data: &Path) -> Outcome {
    let databases = [SqliteStore::path_in(data), data.join("hark.db")];
    for path in &databases {
        let found = path.try_exists();
        found.while_doing(format_args!("read {}", path.display()))?;
    }
    let missing = databases.iter().find(|path| !path.is_file());
    missing.map_or(Ok(()), |path| {
        let why = format!(
            "{} does not exist: pass a node's data directory as --data",
            path.display()
        );
        Err(Failure::refused(why))
    })
}

fn refused(error: RecoverError) -> Failure {
    let exit = match error {
        RecoverError::Store(_) => Exit::Failed,
        _ => Exit::Refused,
    };
    Failure::new(exit, error.to_string())
}

fn random() -> [u8; 4] {
    let mut bytes = [0; 4];
    OsEntropy.fill(&mut bytes);
    bytes
}
