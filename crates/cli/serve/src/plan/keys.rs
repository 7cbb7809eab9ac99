//! Reads the keys for encryption at rest. There is no option for a key itself, because every user can read a command line.

use std::fmt::Write as _;
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::sync::Arc;

use model::limits::STORAGE_KEY_TEXT_BYTES_MAX;
use ring::pbkdf2;
use seglog::Sealer;
use terminal::exit::{Failure, Outcome};
use terminal::output::note;
use user_input::invitation::Invitation;
use zeroize::Zeroizing;

use crate::ServeOptions;

pub(crate) const KEY_VARIABLE: &str = "HARK_STORAGE_KEY";
/// The environment variable for a passphrase, which may be any text. Its name comes from one of the systems that Hark
/// replaces (see `docs/five-systems.md`).
const PASSPHRASE_VARIABLE: &str = "PUBSUB_STORAGE_KEY";
/// The salt for deriving a key from a passphrase. It is fixed, because all nodes and backups must derive the same key.
/// Stored data depends on the salt and on `ITERATIONS`, so neither may change.
const SALT: &[u8] = b"hark storage key 1";
const ITERATIONS: NonZeroU32 = NonZeroU32::new(600_000).unwrap();

/// The values of [`KEY_VARIABLE`] and [`PASSPHRASE_VARIABLE`].
#[derive(Default)]
pub(crate) struct KeyVariables {
    keys: Option<Zeroizing<String>>,
    passphrase: Option<Zeroizing<Vec<u8>>>,
}

impl KeyVariables {
    pub(crate) fn in_environment() -> Self {
        let passphrase = std::env::var_os(PASSPHRASE_VARIABLE).filter(|it| !it.is_empty());
        Self {
            keys: std::env::var(KEY_VARIABLE).ok().map(Zeroizing::new),
            passphrase: passphrase.map(|it| Zeroizing::new(it.into_encoded_bytes())),
        }
    }

    /// Uses the key in the node's invitation, unless a file or a variable gives one.
    fn or_invitation(mut self, options: &ServeOptions) -> Outcome<Self> {
        let has_key = options.encryption_key_file.is_some()
            || self.keys.is_some()
            || self.passphrase.is_some();
        if let Some(path) = options.join.as_ref().filter(|_| !has_key) {
            let invitation = Invitation::read(path).map_err(|why| {
                Failure::config(format!(
                    "cannot read this node's encryption key from its invitation {}: {why}; name the file with --join. \
                     The authority's directory has a copy",
                    path.display()
                ))
            })?;
            self.keys = invitation.storage_key.map(Zeroizing::new);
        }
        Ok(self)
    }
}

/// Reads the keys of a command other than `serve`, from its file or from the environment.
pub fn storage_keys(file: Option<PathBuf>) -> Outcome<Option<Arc<Sealer>>> {
    read_keys(file, KeyVariables::in_environment())
}

/// Reads the keys with which a node would start.
pub(crate) fn node_keys(
    options: &ServeOptions,
    variables: KeyVariables,
) -> Outcome<Option<Arc<Sealer>>> {
    let file = options.encryption_key_file.clone();
    read_keys(file, variables.or_invitation(options)?)
}

/// Adds advice about the passphrase to an error about a wrong or missing key. The error itself mentions only keys,
/// because the store sees only the key that is derived from a passphrase.
pub(crate) fn with_passphrase_advice(why: &str) -> String {
    match KeyVariables::in_environment().passphrase {
        Some(_) => format!(
            "{PASSPHRASE_VARIABLE} does not open this data directory; set the passphrase of its first start. If that had a key \
             instead: {why}"
        ),
        None => format!("{why}. If the key was a passphrase, set {PASSPHRASE_VARIABLE} again"),
    }
}

/// Reads the keys from the file and the variables. This runs before the node opens its store, so that a bad key leaves
/// no data files behind.
///
/// The first key encrypts new records. The key derived from a passphrase comes last, so if there are other keys, it
/// only decrypts older records.
fn read_keys(file: Option<PathBuf>, variables: KeyVariables) -> Outcome<Option<Arc<Sealer>>> {
    let derived = variables.passphrase.map(|it| derive(&it));
    if derived.is_some() {
        note(&format!(
            "hark: using the passphrase in {PASSPHRASE_VARIABLE} as an encryption key"
        ));
    }

    let joined =
        |own: &str, derived: &str| Sealer::from_text(&Zeroizing::new([own, derived].join("\n")));
    let keys = match (file, variables.keys, derived) {
        (None, None, None) => return Ok(None),
        (Some(_), Some(_), _) => {
            return Err(Failure::config(format!(
                "both encryption-key-file and {KEY_VARIABLE} are set; keep one"
            )));
        }
        (Some(file), None, None) => Sealer::from_file(&file),
        (None, Some(text), None) | (None, None, Some(text)) => Sealer::from_text(&text),
        (None, Some(text), Some(derived)) => joined(&text, &derived),
        (Some(file), None, Some(derived)) => {
            let text = files::text::read_secret(&file, STORAGE_KEY_TEXT_BYTES_MAX);
            let refused =
                |why| Failure::config(format!("encryption key file {}: {why}", file.display()));
            joined(&text.map_err(refused)?, &derived)
        }
    };

    let keys = keys.map_err(|error| Failure::config(error.to_string()))?;
    Ok(Some(Arc::new(keys)))
}

/// Derives the key from a passphrase, and returns it as hexadecimal digits.
fn derive(passphrase: &[u8]) -> Zeroizing<String> {
    let mut key = Zeroizing::new([0_u8; 32]);
    pbkdf2::derive(
        pbkdf2::PBKDF2_HMAC_SHA256,
        ITERATIONS,
        SALT,
        passphrase,
        &mut *key,
    );
    let mut digits = Zeroizing::new(String::with_capacity(2 * key.len()));
    for byte in key.iter() {
        // Writing to a string cannot fail.
        let _ = write!(digits, "{byte:02x}");
    }
    digits
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_of_a_passphrase_never_changes() {
        assert_eq!(
            *derive(b"sesame"),
            "e37c38065e5408352cb964db48539748fe5934d4f2216c5743b11f79e20784c1"
        );
    }
}
