//! The files of a backup. A *run* is one execution of `hark backup`, and its *manifest* lists the backup's contents.
//!
//! ```text
//! manifest       the last finished run; replaced atomically
//! manifest.copy  the same, in case of damage
//! problems.ID    how the run with this id is incomplete or inconsistent, if it is
//! unfinished     what later runs have copied so far
//! data/XX/NAME   batches, delayed messages or MQTT sessions; never changed
//! ```
//!
//! Each file is `HARKBACK`, a byte that is 1 if the contents are encrypted, the contents, and the CRC-32C of all that.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use archive::{BackupProgress, DataFile, Manifest, Versioned};
use bytes::Bytes;
use seglog::seal::OpenError;
use sorted::SortedSet;
use terminal::exit::{Failure, FailureContext as _, Outcome};
use terminal::output::note;
use wire::Batch;
use wire::codec::DecodeFault;

use crate::{Keys, hex, random};

const MANIFEST: &str = "manifest";
const MANIFEST_COPY: &str = "manifest.copy";
/// The prefix of the file that lists a run's problems. They are not in the manifest, so that release 0.3.0 can still
/// read the manifest.
const PROBLEMS: &str = "problems.";
const UNFINISHED: &str = "unfinished";
const DATA: &str = "data";
const MAGIC: &[u8; 8] = b"HARKBACK";

/// A backup's directory, which stays locked until the last clone is dropped. Cheap to clone. Its methods block on file
/// I/O, so async code calls them through [`Self::run`].
#[derive(Debug, Clone)]
pub struct Directory {
    path: PathBuf,
    keys: Keys,
    uses_threads: bool,
    _lock: Arc<File>,
}

/// The contents of a file, and whether it was encrypted.
#[derive(Debug)]
pub struct FileContents<T> {
    pub value: T,
    pub is_encrypted: bool,
}

impl Directory {
    /// Opens a directory that is empty or has a backup, and creates it if necessary.
    pub fn to_write(path: &Path, keys: Keys) -> Outcome<Self> {
        private_directory(path).while_doing(format!("create {}", path.display()))?;
        let directory = Self::locked(path, keys, File::try_lock)?;
        let names = names_in(path).while_doing(format!("list {}", path.display()))?;
        let is_own = |name: &String| [MANIFEST, MANIFEST_COPY, UNFINISHED].contains(&name.as_str());
        let is_foreign = |name: &&String| {
            !name.starts_with(['.']) && !["lost+found", "unfinished.new"].contains(&name.as_str())
        };
        match names
            .iter()
            .find(is_foreign)
            .filter(|_| !names.iter().any(is_own))
        {
            Some(name) => Err(Failure::refused(format!(
                "{} has other files, such as '{name}', and no backup; name an empty directory",
                path.display()
            ))),
            None => Ok(directory),
        }
    }

    pub fn to_read(path: &Path, keys: Keys) -> Outcome<Self> {
        if path.is_dir() {
            Self::locked(path, keys, File::try_lock_shared)
        } else {
            Err(Failure::not_found(format!(
                "{} is not a directory",
                path.display()
            )))
        }
    }

    fn locked(
        path: &Path,
        keys: Keys,
        lock: fn(&File) -> Result<(), TryLockError>,
    ) -> Outcome<Self> {
        let file = File::open(path).while_doing(format!("open {}", path.display()))?;
        // Ignore all other errors: some network file systems cannot lock a directory, and are used without the lock.
        if let Err(TryLockError::WouldBlock) = lock(&file) {
            let message = format!(
                "another backup or restore is using {}; try again when it has ended",
                path.display()
            );
            return Err(Failure::new(terminal::exit::Exit::Busy, message));
        }
        Ok(Self {
            path: path.to_owned(),
            keys,
            uses_threads: true,
            _lock: Arc::new(file),
        })
    }

    /// Makes [`Self::run`] block its caller, so that a simulation is repeatable.
    #[must_use]
    pub const fn without_threads(mut self) -> Self {
        self.uses_threads = false;
        self
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub const fn encrypts(&self) -> bool {
        self.keys.is_some()
    }

    /// Runs a blocking method on another thread.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> Outcome<T> + Send + 'static,
    ) -> Outcome<T> {
        if !self.uses_threads {
            return work(self);
        }
        let directory = self.clone();
        tokio::task::spawn_blocking(move || work(&directory))
            .await
            .while_doing("use the backup's files")?
    }

    pub fn manifest(&self) -> Outcome<Option<FileContents<Manifest>>> {
        let first = self.read_if_present(MANIFEST);
        if !matches!(first, Ok(Some(_)))
            && let Ok(Some(copy)) = self.read_if_present(MANIFEST_COPY)
        {
            note(&format!(
                "hark: warning: '{MANIFEST}' is damaged or missing, so its copy is used"
            ));
            return Ok(Some(copy));
        }
        first
    }

    /// Returns the ways in which the run that wrote `manifest` is incomplete or inconsistent.
    pub fn problems(&self, manifest: &Manifest) -> Vec<String> {
        match self.read_if_present(&problems_of(manifest)) {
            Ok(problems) => problems.map(|it| it.value).unwrap_or_default(),
            Err(why) => vec![format!("the list of its problems is lost: {why}")],
        }
    }

    pub fn progress(&self) -> Outcome<Option<FileContents<BackupProgress>>> {
        self.read_if_present(UNFINISHED)
    }

    pub fn is_unfinished(&self) -> bool {
        self.path.join(UNFINISHED).exists()
    }

    pub fn save_progress(&self, progress: &BackupProgress) -> Outcome {
        self.write(UNFINISHED, progress).map(drop)
    }

    /// Finishes a run: replaces the backup's manifest with `manifest`, and deletes the files that it does not list.
    pub fn finish(&self, manifest: &Manifest, problems: &[String]) -> Outcome {
        if !problems.is_empty() {
            self.write(&problems_of(manifest), &problems.to_vec())?;
        }
        self.write(MANIFEST, manifest)?;
        self.write(MANIFEST_COPY, manifest)?;
        let listed = manifest
            .topics
            .iter()
            .flat_map(|it| it.files())
            .chain(&manifest.sessions)
            .map(name_of)
            .chain([problems_of(manifest)])
            .collect();
        self.delete_all_but(&listed).while_doing(format!(
            "delete the outdated files in {}",
            self.path.display()
        ))
    }

    pub fn add(&self, value: &impl Versioned) -> Outcome<DataFile> {
        let key = self.keys.as_ref().map(|keys| keys.current().0);
        let file = DataFile {
            name: random(),
            bytes: 0,
            checksum: 0,
            key,
        };
        let name = name_of(&file);
        self.create_parents(&self.path.join(&name))
            .while_doing(format!("create a directory in {}", self.path.display()))?;
        let (bytes, checksum) = self.write(&name, value)?;
        Ok(DataFile {
            bytes,
            checksum,
            ..file
        })
    }

    /// Returns true if a file exists with the expected size, and its encryption key is available. Does not read the file.
    pub fn has(&self, file: &DataFile) -> bool {
        let has_key = |key| {
            self.keys
                .as_ref()
                .is_some_and(|keys| keys.key_ids().any(|it| it.0 == key))
        };
        file.key.is_none_or(has_key)
            && fs::metadata(self.path.join(name_of(file))).is_ok_and(|it| it.len() == file.bytes)
    }

    pub fn read<T: Versioned>(&self, file: &DataFile) -> Outcome<T> {
        let name = name_of(file);
        let bytes = self
            .bytes_of(&name)?
            .ok_or_else(|| self.damaged(&name, "is missing"))?;
        if bytes.len() as u64 != file.bytes || !bytes.ends_with(&file.checksum.to_be_bytes()) {
            return Err(self.damaged(
                &name,
                "has another size or checksum than the manifest lists",
            ));
        }
        let opened = self.open(&name, bytes.into())?;
        if opened.is_encrypted == file.key.is_some() {
            Ok(opened.value)
        } else {
            Err(self.damaged(&name, "is not encrypted as the manifest says"))
        }
    }

    /// Reads a file of batches. Unlike [`Self::read`], it is compiled in this crate, with optimisation.
    pub fn read_batches(&self, file: &DataFile) -> Outcome<Vec<Batch>> {
        self.read(file)
    }

    pub(crate) fn damaged(&self, name: &str, fault: &str) -> Failure {
        Failure::refused(format!(
            "the backup in {} is damaged: {name} {fault}",
            self.path.display()
        ))
    }

    fn read_if_present<T: Versioned>(&self, name: &str) -> Outcome<Option<FileContents<T>>> {
        self.bytes_of(name)?
            .map(|bytes| self.open(name, bytes.into()))
            .transpose()
    }

    fn bytes_of(&self, name: &str) -> Outcome<Option<Vec<u8>>> {
        let path = self.path.join(name);
        match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            read => read
                .map(Some)
                .while_doing(format!("read {}", path.display())),
        }
    }

    fn open<T: Versioned>(&self, name: &str, bytes: Bytes) -> Outcome<FileContents<T>> {
        let checked = bytes
            .split_last_chunk()
            .filter(|(rest, sum)| crc32c::crc32c(rest) == u32::from_be_bytes(**sum));
        let parts = checked.and_then(|(rest, _)| rest.strip_prefix(MAGIC)?.split_first());
        let (flag, contents) = parts.ok_or_else(|| self.damaged(name, "has a wrong checksum"))?;

        let is_encrypted = *flag != 0;
        let contents = if is_encrypted {
            self.decrypt(name, contents)?.into()
        } else {
            bytes.slice_ref(contents)
        };

        match archive::decode(&contents) {
            Ok(value) => Ok(FileContents {
                value,
                is_encrypted,
            }),
            Err(error) if matches!(error.fault, DecodeFault::Version(..)) => {
                Err(Failure::refused(format!(
                    "the backup in {} needs a newer release: {}",
                    self.path.display(),
                    error.fault
                )))
            }
            Err(error) => Err(self.damaged(name, &format!("cannot be decoded: {error}"))),
        }
    }

    fn decrypt(&self, name: &str, sealed: &[u8]) -> Outcome<Vec<u8>> {
        let failure =
            |why: &str| Failure::config(format!("the backup in {} {why}", self.path.display()));
        let keys = self
            .keys
            .as_ref()
            .ok_or_else(|| failure("is encrypted; give its key with --encryption-key-file"))?;
        keys.open_blob(name.as_bytes(), sealed)
            .map_err(|error| match error {
                OpenError::NoKey(_) => failure(&format!("is {error}")),
                _ => failure(&format!(
                    "was encrypted with another key of the same id, or {name} was changed"
                )),
            })
    }

    /// Encodes `value`, encrypts it if there are keys, and writes it atomically. Returns the file's size and checksum.
    fn write(&self, name: &str, value: &impl Versioned) -> Outcome<(u64, u32)> {
        let path = self.path.join(name);
        let mut contents = archive::encode(value);
        if let Some(keys) = &self.keys {
            contents = keys
                .seal_blob(name.as_bytes(), contents)
                .while_doing("encrypt the backup")?;
        }
        let mut bytes = [&MAGIC[..], &[self.encrypts().into()], &contents].concat();
        let checksum = crc32c::crc32c(&bytes);
        bytes.extend(checksum.to_be_bytes());
        files::durable::replace(&path, &bytes, 0o600)
            .while_doing(format!("write {}", path.display()))?;
        Ok((bytes.len() as u64, checksum))
    }

    /// Creates the two directories above a data file, and syncs their entries.
    fn create_parents(&self, file: &Path) -> io::Result<()> {
        let Some(parent) = file.parent().filter(|it| !it.is_dir()) else {
            return Ok(());
        };
        private_directory(parent)?;
        File::open(self.path.join(DATA))?.sync_all()?;
        File::open(&self.path)?.sync_all()
    }

    fn delete_all_but(&self, listed: &SortedSet<String>) -> io::Result<()> {
        fs::remove_file(self.path.join(UNFINISHED))?;
        for name in names_in(&self.path)? {
            if name.starts_with(PROBLEMS) && !listed.contains(&name) {
                fs::remove_file(self.path.join(name))?;
            }
        }
        let is_hex = |name: &str, digits| {
            name.len() == digits && name.bytes().all(|it| it.is_ascii_hexdigit())
        };
        for group in names_in(&self.path.join(DATA))?
            .into_iter()
            .filter(|it| is_hex(it, 2))
        {
            let names = names_in(&self.path.join(DATA).join(&group))?.into_iter();
            let own = names.filter(|it| is_hex(it.trim_end_matches(".new"), 22));
            for name in own
                .map(|it| format!("{DATA}/{group}/{it}"))
                .filter(|it| !listed.contains(it))
            {
                fs::remove_file(self.path.join(name))?;
            }
        }
        Ok(())
    }
}

/// Returns the path of a file within the backup.
pub(crate) fn name_of(file: &DataFile) -> String {
    let (group, rest) = file.name.split_at(1);
    format!("{DATA}/{}/{}", hex(group), hex(rest))
}

fn problems_of(manifest: &Manifest) -> String {
    format!("{PROBLEMS}{}", hex(&manifest.id))
}

fn private_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

fn names_in(path: &Path) -> io::Result<Vec<String>> {
    match fs::read_dir(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?
            .map(|it| Ok(it?.file_name().to_string_lossy().into_owned()))
            .collect(),
    }
}
