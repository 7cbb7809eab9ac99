//! The keys of `--seal` and `--open`. Their files are reloaded, so that a key rotation needs no restart.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::{Args, ValueEnum};
use envelope::{Keys, OpenError, Opener, PublicKey, Recipients, SecretKey};
use terminal::exit::{Failure, Outcome};
use terminal::output::note;

/// The size limit of a key file, enough for 2,000 keys with comments.
pub(crate) const FILE_BYTES_MAX: usize = 256 * 1024;
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct SealingKeys {
    sources: Vec<String>,
    recipients: Recipients,
    reloaded: Instant,
    is_warned: bool,
}

/// The decryption options of `hark sub` and `hark last`.
#[derive(Debug, Args)]
pub(crate) struct OpenArgs {
    /// Open sealed messages with the secret keys in this file (see `hark key new`); can be repeated.
    #[arg(long, env = "HARK_OPEN", value_name = "KEY", hide_env_values = true)]
    open: Vec<PathBuf>,
    /// Action for a message that is not sealed, sealed for other keys, or changed [default: fail;
    /// with --failed-topic it goes there].
    #[arg(long, env = "HARK_UNOPENED", value_name = "ACTION", requires = "open")]
    unopened: Option<Unopened>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
enum Unopened {
    /// Exit before it; a group receives it again
    #[default]
    Fail,
    /// Leave it out, with a warning
    Skip,
    /// Pass it on as it is
    Show,
    /// The default with `--failed-topic`.
    #[value(skip)]
    SetAside,
}

/// The secret keys of `--open`, and the policy for messages that they cannot decrypt.
#[derive(Debug)]
pub(crate) struct OpeningKeys {
    files: Vec<PathBuf>,
    opener: Opener,
    unopened: Unopened,
    /// The decryption error that caused the last reload of the key files, and its time. Used to rate-limit reloads.
    last_reload: Option<(OpenError, Instant)>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum OpenResult {
    Message(Vec<u8>),
    Unchanged,
    Skipped,
    /// The message cannot be decrypted, and the caller must publish it to `--failed-topic`.
    Unopenable(OpenError),
}

impl SealingKeys {
    /// Loads the recipients. Each source is a public key or a key file. Returns `None` without sources.
    pub(crate) fn new(sources: &[String]) -> Outcome<Option<Self>> {
        if sources.is_empty() {
            return Ok(None);
        }
        Ok(Some(Self {
            sources: sources.to_vec(),
            recipients: recipients(sources)?,
            reloaded: Instant::now(),
            is_warned: false,
        }))
    }

    pub(crate) fn recipients(&self) -> Recipients {
        self.recipients.clone()
    }

    /// Reloads the key files, and returns the recipients if they have changed. After an error the old keys stay in use.
    pub(crate) fn changed(&mut self) -> Option<Recipients> {
        if self.reloaded.elapsed() < RELOAD_INTERVAL {
            return None;
        }
        self.reloaded = Instant::now();
        // A pipe, as in `--seal <(…)`, can be read only once.
        let is_lasting = |it: &String| PublicKey::looks_like_key(it) || Path::new(it).is_file();
        if !self.sources.iter().all(is_lasting) {
            return None;
        }
        let now = recipients(&self.sources);
        let was_warned = std::mem::replace(&mut self.is_warned, now.is_err());
        match now {
            Ok(now) if now != self.recipients => {
                self.recipients = now;
                return Some(self.recipients());
            }
            Err(why) if !was_warned => note(&format!("hark: {why}; the earlier keys stay in use")),
            _ => {}
        }
        None
    }
}

impl OpenArgs {
    /// Sends messages that cannot be opened to the failed topic, unless `--unopened` is given.
    pub(crate) fn set_aside_by_default(&mut self) {
        self.unopened.get_or_insert(Unopened::SetAside);
    }
}

impl OpeningKeys {
    pub(crate) fn new(args: &OpenArgs) -> Outcome<Option<Self>> {
        if args.open.is_empty() {
            return Ok(None);
        }
        Ok(Some(Self {
            files: args.open.clone(),
            opener: opener(&args.open)?,
            unopened: args.unopened.unwrap_or_default(),
            last_reload: None,
        }))
    }

    /// Decrypts a record's payload. `place` describes the record in error messages.
    pub(crate) fn open(
        &mut self,
        key: Option<&[u8]>,
        message: &[u8],
        place: impl FnOnce() -> String,
    ) -> Outcome<OpenResult> {
        let mut opened = self.opener.open(key, message);
        if opened.as_ref().is_err_and(|why| self.reload(why)) {
            opened = self.opener.open(key, message);
        }
        match (opened, self.unopened) {
            (Ok(message), _) => Ok(OpenResult::Message(message)),
            (Err(_), Unopened::Show) => Ok(OpenResult::Unchanged),
            (Err(why), Unopened::SetAside) => Ok(OpenResult::Unopenable(why)),
            (Err(why), Unopened::Skip) => {
                note(&format!("hark: left out {}: {why}", place()));
                Ok(OpenResult::Skipped)
            }
            (Err(why), Unopened::Fail) => Err(Failure::failed(format!(
                "cannot open {}: {why}\nUse --unopened skip or --unopened show to continue past such messages.",
                place()
            ))),
        }
    }

    /// Reloads the key files if the error indicates a missing key. Returns whether they were reloaded.
    fn reload(&mut self, why: &OpenError) -> bool {
        let last = self.last_reload.as_ref();
        let is_known = last.is_some_and(|(last, at)| last == why && at.elapsed() < RELOAD_INTERVAL);
        let has_pipe = || self.files.iter().any(|file| !file.is_file());
        if is_known || has_pipe() || !matches!(why, OpenError::OtherKeys(_)) {
            return false;
        }
        self.last_reload = Some((why.clone(), Instant::now()));
        let now = opener(&self.files).inspect_err(|why| note(&format!("hark: {why}")));
        now.map(|now| self.opener = now).is_ok()
    }
}

/// Reads a key file. A file with secret keys must not be readable by other users.
pub(crate) fn read_keys(path: &Path) -> Outcome<Keys> {
    if SecretKey::appears_in(&path.to_string_lossy()) {
        let why =
            "name the file of a secret key: other users of this machine can read the command line";
        return Err(Failure::usage(why));
    }
    let text = files::text::read(path, FILE_BYTES_MAX).map_err(|why| unusable(path, why))?;
    let keys: Keys = text.parse().map_err(|why| unusable(path, why))?;
    if !keys.secret.is_empty() && path.is_file() {
        files::text::read_secret(path, FILE_BYTES_MAX).map_err(|why| unusable(path, why))?;
    }
    Ok(keys)
}

pub(crate) fn read_secret_keys(path: &Path) -> Outcome<Vec<SecretKey>> {
    match read_keys(path)?.secret {
        none if none.is_empty() => Err(unusable(
            path,
            "it has only public keys; name the file with the secret key",
        )),
        keys => Ok(keys),
    }
}

fn unusable(path: &Path, why: impl std::fmt::Display) -> Failure {
    Failure::config(format!("key file {}: {why}", path.display()))
}

/// Collects the public keys of each source, and the public key of its newest secret key.
fn recipients(sources: &[String]) -> Outcome<Recipients> {
    let wrong = |why: &dyn std::fmt::Display| Failure::config(format!("--seal: {why}"));
    let mut all = Vec::new();
    for source in sources {
        let keys = match PublicKey::looks_like_key(source) {
            true => source
                .parse()
                .map_err(|_| wrong(&"the key is incomplete or mistyped"))?,
            false => read_keys(Path::new(source))?,
        };
        all.extend(keys.secret.first().map(SecretKey::public));
        all.extend(keys.public);
    }
    Recipients::new(all).map_err(|why| wrong(&why))
}

fn opener(files: &[PathBuf]) -> Outcome<Opener> {
    let keys = files.iter().map(|file| read_secret_keys(file));
    Ok(Opener::new(keys.collect::<Outcome<Vec<_>>>()?.concat()))
}
