//! `hark node clean`: deletes the data of a stopped node, and nothing else in its directory.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use clap::Args;
use files::data_directory::is_data_directory;
use serde_json::json;
use serve::lock_directory;
use terminal::exit::{Failure, Outcome, While as _};
use terminal::output::{Format, Out};

/// The files of `docs/formats.md`. Those by which a data directory is known come last, so that an interrupted command can
/// be repeated.
const FILES: [&str; 14] = [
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
    "LOCK",
    "ENGINE",
    "NODE.LOCK",
];
/// What may follow each of these names.
const ENDINGS: [&str; 8] = [
    "-wal",
    "-shm",
    "-reserve",
    "-reserve.probe",
    ".new",
    ".tmp",
    ".probe",
    "",
];

/// Whether a name in a folder is the node's.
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

/// Options of `hark node clean`.
#[derive(Debug, Args)]
pub(crate) struct CleanArgs {
    /// Data directory of the stopped node [default: ./hark-data].
    #[arg(long, env = "HARK_DATA", value_name = "DIR")]
    data: Option<PathBuf>,
    /// Do it. Without this, the command only names the directory.
    #[arg(long)]
    yes: bool,
}

/// `data` is the directory in the settings file.
pub(crate) fn run(args: CleanArgs, format: Format, data: Option<PathBuf>) -> Outcome {
    let data = args.data.or(data).unwrap_or_else(|| "hark-data".into());
    let data = std::path::absolute(&data).unwrap_or(data);
    let (shown, doing) = (data.display(), || format!("clean {}", data.display()));
    // A directory that this user cannot look into is not an empty one.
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
    let mut out = Out::new(format)?;
    match (format, has_data) {
        (Format::Json, _) => {
            out.json(&json!({ "data": shown.to_string(), "deleted": has_data }))?;
        }
        (Format::Table, true) => out.line(&format!("deleted the data in {shown}"))?,
        (Format::Table, false) => out.line(&format!("no node has data in {shown}"))?,
    }
    out.flush()
}

fn delete(data: &Path) -> io::Result<()> {
    for (folder, is_own) in FOLDERS {
        unless_missing(delete_in(&data.join(folder), is_own))?;
    }
    let mut names = FILES
        .iter()
        .flat_map(|name| ENDINGS.map(|ending| format!("{name}{ending}")));
    names.try_for_each(|name| unless_missing(fs::remove_file(data.join(name))))?;
    fs::File::open(data)?.sync_all()
}

/// A folder stays if it has other files, or is a link or another disk.
fn delete_in(folder: &Path, is_own: IsOwn) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        match entry.file_name().to_str().is_some_and(is_own) {
            true if entry.file_type()?.is_dir() => fs::remove_dir_all(entry.path())?,
            true => fs::remove_file(entry.path())?,
            false => {}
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
