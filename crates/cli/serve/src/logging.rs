//! Sends log lines to standard error and to a rotating file in the data directory.

mod fields;

use std::fs::{self, File, OpenOptions};
use std::io::{self, IsTerminal as _, Write};
use std::path::{Path, PathBuf};

use terminal::exit::{Failure, FailureContext as _, Outcome};
use tracing::Subscriber;
use tracing_appender::non_blocking::{NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{Layer, fmt};

use self::fields::EscapedFields;

const FILE_BYTES_MAX: u64 = 64 << 20;
const FILES_KEPT: u32 = 4;
/// Capacity of the queue to the log file. Further lines are dropped, so that logging never blocks on the disk.
const QUEUED_LINES_MAX: usize = 4096;

/// The directory of the log files, under the data directory.
pub(crate) const DIRECTORY: &str = "logs";

/// Starts logging to standard error and to `logs/<node>.log` under `data`. Dropping the guard flushes the file.
pub(crate) fn start(data: &Path, node: &str, level: &str) -> Outcome<WorkerGuard> {
    let filter = parse_level(level)?;
    let directory = data.join(DIRECTORY);
    fs::create_dir_all(&directory).while_doing(format_args!("create {}", directory.display()))?;
    let path = directory.join(format!("{node}.log"));
    let file =
        RotatingFile::open(path.clone()).while_doing(format_args!("open {}", path.display()))?;
    let (file, guard) = NonBlockingBuilder::default()
        .buffered_lines_limit(QUEUED_LINES_MAX)
        .thread_name("log-file")
        .finish(file);
    tracing_subscriber::registry()
        .with(layer(file, false).with_filter(filter.clone()))
        .with(layer(io::stderr, io::stderr().is_terminal()).with_filter(filter))
        .try_init()
        .while_doing("start the log")?;
    Ok(guard)
}

pub(crate) fn parse_level(level: &str) -> Outcome<Targets> {
    filter(level).map_err(|error| Failure::config(format!("log-level '{level}': {error}")))
}

fn layer<S, W>(to: W, in_colour: bool) -> impl Layer<S>
where
    S: Subscriber + for<'span> LookupSpan<'span>,
    W: for<'writer> MakeWriter<'writer> + 'static,
{
    fmt::layer()
        .fmt_fields(EscapedFields)
        .with_ansi(in_colour)
        .with_writer(to)
}

/// Parses `LEVEL` and `MODULE=LEVEL`, separated by commas. `openraft` is verbose, so it logs only errors unless it is
/// named.
fn filter(text: &str) -> Result<Targets, String> {
    let mut targets = Targets::new();
    if !text.contains("openraft") {
        // `raft_inner` logs each call that fails because of a shutdown, although the caller gets that error too.
        targets = targets
            .with_target("openraft", LevelFilter::ERROR)
            .with_target("openraft::raft::raft_inner", LevelFilter::OFF);
    }

    let words = text.split(',').map(str::trim);
    for word in words.filter(|word| !word.is_empty()) {
        let (module, level) = match word.split_once('=') {
            Some((module, "")) => (module, "trace"),
            pair => pair.unwrap_or(("", word)),
        };
        let level: LevelFilter = level.parse().map_err(|_| {
            format!("'{word}' is no level: write error, warn, info, debug, trace or off, or MODULE=LEVEL")
        })?;

        targets = match module.split("::").next() {
            Some("") => targets.with_default(level),
            // For compatibility with existing filters, `hark` stands for the crates `node` and `terminal`.
            Some("hark") => targets
                .with_target("node", level)
                .with_target("terminal", level),
            // A filter for `listener` must also cover its HTTP modules, which are in the crate `listener_http`.
            Some("listener") => targets
                .with_target(module, level)
                .with_target(module.replacen("listener", "listener_http", 1), level),
            // The modules `cluster` and `transport` of a node are in the crate `node_net`.
            Some("node") => targets
                .with_target(module, level)
                .with_target(module.replacen("node", "node_net", 1), level),
            Some("broker") => targets.with_targets(broker_modules(module).map(|it| (it, level))),
            _ => targets.with_target(module, level),
        };
    }
    Ok(targets)
}

/// Returns the log targets that a filter for `broker::SERVICE` must cover. A service of the broker is a module of
/// `broker`, a crate `broker_SERVICE`, or a module of one of the other `broker_*` crates.
fn broker_modules(module: &str) -> impl Iterator<Item = String> {
    let crates = ["broker::", "broker_"].into_iter().chain([
        "broker_partitions::",
        "broker_nodes::",
        "broker_topics::",
        "broker_publish::",
    ]);
    let module = module.replacen("broker::replicate", "broker::replication", 1);
    crates.map(move |prefix| module.replacen("broker::", prefix, 1))
}

/// A file that is renamed to `NAME.1` (and `NAME.1` to `NAME.2`, …) when it grows too large.
#[derive(Debug)]
struct RotatingFile {
    path: PathBuf,
    file: File,
    bytes: u64,
}

impl RotatingFile {
    fn open(path: PathBuf) -> io::Result<Self> {
        let file = OpenOptions::new().create(true).append(true).open(&path)?;
        let bytes = file.metadata()?.len();
        Ok(Self { path, file, bytes })
    }

    fn rotate(&mut self) -> io::Result<()> {
        for number in (0..FILES_KEPT).rev() {
            match fs::rename(
                numbered(&self.path, number),
                numbered(&self.path, number + 1),
            ) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        *self = Self::open(self.path.clone())?;
        Ok(())
    }
}

impl Write for RotatingFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.bytes >= FILE_BYTES_MAX {
            self.rotate()?;
        }
        let written = self.file.write(bytes)?;
        self.bytes = self.bytes.saturating_add(written as u64);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// Returns `NAME` for 0, and `NAME.N` otherwise.
fn numbered(path: &Path, number: u32) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    if number > 0 {
        name.push(format!(".{number}"));
    }
    name.into()
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::*;

    #[test]
    fn levels_apply_to_their_modules() {
        let cases = [
            ("info", "broker::read", Level::DEBUG, false),
            ("info,", "broker::read", Level::INFO, true),
            ("info, broker=debug", "broker::rpc", Level::DEBUG, true),
            ("broker=debug", "broker_read::scan", Level::DEBUG, true),
            (
                "broker::read=debug",
                "broker_read::scan",
                Level::DEBUG,
                true,
            ),
            ("broker::read=debug", "broker_groups", Level::DEBUG, false),
            ("broker::client=debug", "broker::client", Level::DEBUG, true),
            (
                "broker::replicate=debug",
                "broker_replication",
                Level::DEBUG,
                true,
            ),
            (
                "broker::retention=debug",
                "broker_topics::retention",
                Level::DEBUG,
                true,
            ),
            ("info,broker=debug", "peer", Level::DEBUG, false),
            ("broker=", "broker", Level::TRACE, true),
            ("debug", "openraft::core", Level::WARN, false),
            ("info", "openraft::core", Level::ERROR, true),
            ("info", "openraft::raft::raft_inner", Level::ERROR, false),
            ("openraft=debug", "openraft::core", Level::DEBUG, true),
            ("warn,hark=debug", "node::serve", Level::DEBUG, true),
            ("node::cluster=", "node_net::cluster", Level::DEBUG, true),
            ("listener=", "listener_http::body", Level::DEBUG, true),
            ("listener::body=", "listener_http::body", Level::DEBUG, true),
        ];
        for (text, module, level, expected) in cases {
            let is_shown = filter(text).unwrap().would_enable(module, &level);
            assert_eq!(is_shown, expected, "{text}: {module}");
        }
    }

    #[test]
    fn an_unknown_level_is_refused() {
        for level in ["warn", "WARN", "off", "info,broker=debug", "openraft=debug"] {
            assert!(filter(level).is_ok(), "{level}");
        }
        for level in ["warning", "loud", "info,verbose"] {
            assert!(
                filter(level).unwrap_err().contains("is no level"),
                "{level}"
            );
        }
    }

    #[test]
    fn rotation_deletes_the_oldest_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("node.log");
        let mut log = RotatingFile::open(path.clone()).unwrap();
        for round in 0..=FILES_KEPT + 1 {
            log.write_all(format!("round {round}").as_bytes()).unwrap();
            log.bytes = FILE_BYTES_MAX;
        }
        let read = |number| fs::read_to_string(numbered(&path, number)).ok();
        assert_eq!(read(0), Some(format!("round {}", FILES_KEPT + 1)));
        assert_eq!(read(FILES_KEPT), Some("round 1".to_owned()));
        assert_eq!(read(FILES_KEPT + 1), None);
    }
}
