//! The keys that `--seal` and `--open` name. Their files are read again when they may have changed, so that a rotation
//! restarts nothing.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::{Args, ValueEnum};
use envelope::{Keys, OpenError, Opener, PublicKey, Recipients, SecretKey};
use terminal::exit::{Failure, Outcome};
use terminal::output::note;

/// Room for 2,000 keys with their comments.
pub(crate) const FILE_BYTES_MAX: usize = 256 * 1024;
/// Between two looks at the files.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// For whom a publisher seals.
#[derive(Debug)]
pub(crate) struct Sealing {
    sources: Vec<String>,
    recipients: Recipients,
    looked: Instant,
    is_warned: bool,
}

/// Options of the commands that read.
#[derive(Debug, Args)]
pub(crate) struct OpenArgs {
    /// Open sealed messages with the secret keys in this file (see `hark key new`); can be repeated.
    #[arg(long, env = "HARK_OPEN", value_name = "KEY", hide_env_values = true)]
    open: Vec<PathBuf>,
    /// What to do with a message that is not sealed, sealed for other keys, or changed [default: fail;
    /// with --failed-topic it goes there].
    #[arg(long, env = "HARK_UNOPENED", value_name = "ACTION", requires = "open")]
    unopened: Option<Unopened>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
enum Unopened {
    /// End before it; a group gets it again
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

/// With what a reader opens.
#[derive(Debug)]
pub(crate) struct Opening {
    files: Vec<PathBuf>,
    opener: Opener,
    unopened: Unopened,
    /// Why the last message stayed closed. Another one like it is no reason to read the files again at once.
    last_refusal: Option<(OpenError, Instant)>,
}

/// What a reader is given of a message.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Opened {
    Message(Vec<u8>),
    AsItIs,
    Nothing,
    /// The message belongs in the failed topic.
    Unopenable(OpenError),
}

impl Sealing {
    /// Each source is a public key, or a file of keys. `None` without any.
    pub(crate) fn new(sources: &[String]) -> Outcome<Option<Self>> {
        if sources.is_empty() {
            return Ok(None);
        }
        Ok(Some(Self {
            sources: sources.to_vec(),
            recipients: recipients(sources)?,
            looked: Instant::now(),
            is_warned: false,
        }))
    }

    pub(crate) fn recipients(&self) -> Recipients {
        self.recipients.clone()
    }

    /// The recipients, if they are others by now. Files that cannot be used change nothing.
    pub(crate) fn changed(&mut self) -> Option<Recipients> {
        if self.looked.elapsed() < LOOK_INTERVAL {
            return None;
        }
        self.looked = Instant::now();
        // A pipe, as in `--seal <(…)`, can be read only once.
        let is_lasting = |it: &String| PublicKey::is_meant(it) || Path::new(it).is_file();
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

impl Opening {
    /// `None` without `--open`.
    pub(crate) fn new(args: &OpenArgs) -> Outcome<Option<Self>> {
        if args.open.is_empty() {
            return Ok(None);
        }
        Ok(Some(Self {
            files: args.open.clone(),
            opener: opener(&args.open)?,
            unopened: args.unopened.unwrap_or_default(),
            last_refusal: None,
        }))
    }

    /// Opens the message of a record with this key. `place` names it for a person.
    pub(crate) fn open(
        &mut self,
        key: Option<&[u8]>,
        message: &[u8],
        place: impl FnOnce() -> String,
    ) -> Outcome<Opened> {
        let mut opened = self.opener.open(key, message);
        if opened.as_ref().is_err_and(|why| self.look_again(why)) {
            opened = self.opener.open(key, message);
        }
        match (opened, self.unopened) {
            (Ok(message), _) => Ok(Opened::Message(message)),
            (Err(_), Unopened::Show) => Ok(Opened::AsItIs),
            (Err(why), Unopened::SetAside) => Ok(Opened::Unopenable(why)),
            (Err(why), Unopened::Skip) => {
                note(&format!("hark: left out {}: {why}", place()));
                Ok(Opened::Nothing)
            }
            (Err(why), Unopened::Fail) => Err(Failure::failed(format!(
                "cannot open {}: {why}\nWith --unopened skip or --unopened show the command goes on.",
                place()
            ))),
        }
    }

    /// Reads the files again if they may have the missing key by now; whether it did.
    fn look_again(&mut self, why: &OpenError) -> bool {
        let last = self.last_refusal.as_ref();
        let is_known = last.is_some_and(|(last, at)| last == why && at.elapsed() < LOOK_INTERVAL);
        let has_pipe = || self.files.iter().any(|file| !file.is_file());
        if is_known || has_pipe() || !matches!(why, OpenError::OtherKeys(_)) {
            return false;
        }
        self.last_refusal = Some((why.clone(), Instant::now()));
        let now = opener(&self.files).inspect_err(|why| note(&format!("hark: {why}")));
        now.map(|now| self.opener = now).is_ok()
    }
}

/// The keys in a file. One with secret keys must be closed to other users.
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

/// The same for a file that must have secret keys.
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

/// All public keys of each source, and that of its newest secret key.
fn recipients(sources: &[String]) -> Outcome<Recipients> {
    let wrong = |why: &dyn std::fmt::Display| Failure::config(format!("--seal: {why}"));
    let mut all = Vec::new();
    for source in sources {
        let keys = match PublicKey::is_meant(source) {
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
