//! `hark node clean`: deletes the data of a stopped node, and nothing else in its directory.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use clap::Args;
use files::data_directory::is_data_directory;
use serde_json::json;
use serve::lock_directory;
use terminal::exit::{Failure, FailureContext as _, Outcome};
use terminal::output::{Format, Out};

/// The files of a data directory (see `docs/formats.md`), in the order of deletion. Those that identify a data
/// directory come last, so that an interrupted run can be repeated.
const FILES: [&str; 16] = [
    "hark.db",
    "hark-log.sqlite",
    "hark-log.reserve",
    "control.db",
    "checkpoint",
    "checkpoint.copy",
    "reserve",
    "alone.catalog",
    "admin.token",
    "signing.key",
    "KEY_CHECK",
    "PEER_NAME",
    "ORIGINAL",
    "LOCK",
    "ENGINE",
    "NODE.LOCK",
];
/// Suffixes that each name in [`FILES`] may have.
const SUFFIXES: [&str; 8] = [
    "-wal",
    "-shm",
    "-reserve",
    "-reserve.probe",
    ".new",
    ".tmp",
    ".probe",
    "",
];

type IsOwn = fn(&str) -> bool;

const FOLDERS: [(&str, IsOwn); 3] = [
    ("partitions", |name| {
        name.get(..32)
            .is_some_and(|id| id.bytes().all(|it| it.is_ascii_hexdigit()))
    }),
    ("journal", |name| {
        name.ends_with(".journal") || name == "unfinished"
    }),
    ("logs", |name| {
        name.trim_end_matches(char::is_numeric)
            .trim_end_matches('.')
            .ends_with(".log")
    }),
];

#[derive(Debug, Args)]
pub(crate) struct CleanArgs {
    /// Data directory of the stopped node [default: ./hark-data].
    #[arg(long, env = "HARK_DATA", value_name = "DIR")]
    data: Option<PathBuf>,
    /// Delete the data. Without this, the command only prints the directory's name.
    #[arg(long)]
    yes: bool,
}

/// Runs the command. `data` is the data directory from the settings file.
pub(crate) fn run(args: CleanArgs, format: Format, data: Option<PathBuf>) -> Outcome {
    let data = args.data.or(data).unwrap_or_else(|| "hark-data".into());
    let data = std::path::absolute(&data).unwrap_or(data);
    let shown = data.display();
    let doing = || format!("clean {}", data.display());

    // An unreadable directory must not be reported as empty.
    unless_missing(fs::read_dir(&data).map(drop)).while_doing(doing())?;
    let has_data = is_data_directory(&data);
    if has_data && !args.yes {
        let why = format!(
            "This permanently deletes all messages, topics and users in {shown}. To confirm, add --yes."
        );
        return Err(Failure::usage(why));
    }

    if has_data {
        let _lock = lock_directory(&data)?;
        delete(&data).while_doing(doing())?;
    }

    let answer = json!({ "data": shown.to_string(), "deleted": has_data });
    let invitation = data.join(serve::invitation::FOLDER);
    Out::new(format)?.show_text(&answer, || {
        if !has_data {
            format!("no node has data in {shown}")
        } else if invitation.exists() {
            format!(
                "deleted the data in {shown}; to forget its cluster too, delete {}",
                invitation.display()
            )
        } else {
            format!("deleted the data in {shown}")
        }
    })
}

fn delete(data: &Path) -> io::Result<()> {
    for (folder, is_own) in FOLDERS {
        unless_missing(delete_in(&data.join(folder), is_own))?;
    }
    let mut names = FILES
        .iter()
        .flat_map(|name| SUFFIXES.map(|ending| format!("{name}{ending}")));
    names.try_for_each(|name| unless_missing(fs::remove_file(data.join(name))))?;
    fs::File::open(data)?.sync_all()
}

/// Deletes the node's entries, then the folder itself unless it has other files or is a symlink or mount point.
fn delete_in(folder: &Path, is_own: IsOwn) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if !entry.file_name().to_str().is_some_and(is_own) {
            continue;
        }
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else {
            fs::remove_file(entry.path())?;
        }
    }
    let _ = fs::remove_dir(folder);
    Ok(())
}

fn unless_missing(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
