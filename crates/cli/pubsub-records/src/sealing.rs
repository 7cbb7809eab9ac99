//! The keys of `--seal` and `--open`. Their files are reloaded, so that a key rotation needs no restart.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use envelope::{Keys, OpenError, Opener, PublicKey, Recipients, SecretKey};
use terminal::exit::{Failure, Outcome};
use terminal::output::note;

/// The size limit of a key file, enough for 2,000 keys with comments.
pub const FILE_BYTES_MAX: usize = 256 * 1024;
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub struct SealingKeys {
    sources: Vec<String>,
    recipients: Recipients,
    reloaded: Instant,
    is_warned: bool,
}

/// The action for a message that cannot be decrypted.
#[derive(Debug, Clone, Copy)]
pub enum UnopenedPolicy {
    Fail,
    Skip,
    Show,
    /// Leaves the message to the caller, as [`OpenResult::Unopenable`].
    SetAside,
}

/// The secret keys of `--open`, and the policy for messages that they cannot decrypt.
#[derive(Debug)]
pub struct OpeningKeys {
    files: Vec<PathBuf>,
    opener: Opener,
    unopened: UnopenedPolicy,
    /// The decryption error that caused the last reload of the key files, and its time. Used to rate-limit reloads.
    last_reload: Option<(OpenError, Instant)>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum OpenResult {
    Message(Vec<u8>),
    Unchanged,
    Skipped,
    /// The message cannot be decrypted, and the caller must publish it to `--failed-topic`.
    Unopenable(OpenError),
}

impl SealingKeys {
    /// Loads the recipients. Each source is a public key or a key file. Returns `None` without sources.
    pub fn new(sources: &[String]) -> Outcome<Option<Self>> {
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

    pub fn recipients(&self) -> Recipients {
        self.recipients.clone()
    }

    /// Reloads the key files, and returns the recipients if they have changed. After an error the old keys stay in use.
    pub fn changed(&mut self) -> Option<Recipients> {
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

impl OpeningKeys {
    pub fn new(files: &[PathBuf], unopened: UnopenedPolicy) -> Outcome<Option<Self>> {
        if files.is_empty() {
            return Ok(None);
        }
        Ok(Some(Self {
            files: files.to_vec(),
            opener: opener(files)?,
            unopened,
            last_reload: None,
        }))
    }

    /// Decrypts a record's payload. `place` describes the record in error messages.
    pub fn open(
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
            (Err(_), UnopenedPolicy::Show) => Ok(OpenResult::Unchanged),
            (Err(why), UnopenedPolicy::SetAside) => Ok(OpenResult::Unopenable(why)),
            (Err(why), UnopenedPolicy::Skip) => {
                note(&format!("hark: left out {}: {why}", place()));
                Ok(OpenResult::Skipped)
            }
            (Err(why), UnopenedPolicy::Fail) => Err(Failure::failed(format!(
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
pub fn read_keys(path: &Path) -> Outcome<Keys> {
    if SecretKey::appears_in(&path.to_string_lossy()) {
        let why = "a secret key is on the command line, which other users of this machine can read; name the file of the key instead";
        return Err(Failure::usage(why));
    }
    let text = files::text::read(path, FILE_BYTES_MAX).map_err(|why| unusable(path, why))?;
    let keys: Keys = text.parse().map_err(|why| unusable(path, why))?;
    if !keys.secret.is_empty() && path.is_file() {
        files::text::read_secret(path, FILE_BYTES_MAX).map_err(|why| unusable(path, why))?;
    }
    Ok(keys)
}

pub fn read_secret_keys(path: &Path) -> Outcome<Vec<SecretKey>> {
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

/// Collects the recipients' public keys: all public keys in each source, and the public key of each source's newest
/// secret key.
fn recipients(sources: &[String]) -> Outcome<Recipients> {
    let wrong = |why: &dyn std::fmt::Display| Failure::config(format!("--seal: {why}"));
    let mut all = Vec::new();
    for source in sources {
        let keys = if PublicKey::looks_like_key(source) {
            source
                .parse()
                .map_err(|_| wrong(&"the key is incomplete or mistyped; copy it again"))?
        } else {
            read_keys(Path::new(source))?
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
