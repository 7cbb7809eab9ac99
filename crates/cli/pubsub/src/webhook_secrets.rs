//! The secrets and signatures of [Standard Webhooks](https://www.standardwebhooks.com), version `v1`.

use std::fmt::Display;
use std::path::Path;

use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD};
use model::Entropy as _;
use pubsub_records::sealing::FILE_BYTES_MAX;
use ring::hmac;
use system::OsEntropy;
use terminal::exit::{Failure, FailureContext as _, Outcome};
use terminal::text::joined;

const VARIABLE: &str = "HARK_WEBHOOK_SECRET";
const PREFIX: &str = "whsec_";
/// The minimum length of a secret that the specification allows.
const SECRET_BYTES_MIN: usize = 24;
const NEW_SECRET_BYTES: usize = 32;
/// The maximum number of secrets. It is limited because each secret adds a signature to every request.
const SECRETS_MAX: usize = 8;

/// The secrets of one endpoint. It has several during a rotation.
#[derive(Debug)]
pub(crate) struct WebhookSecrets(Vec<hmac::Key>);

impl WebhookSecrets {
    /// Reads the file, or else the environment variable.
    pub(crate) fn load(file: Option<&Path>) -> Outcome<Self> {
        if let Some(file) = file {
            return Self::parse(&read(file)?).map_err(|why| unusable(file.display(), why));
        }
        match std::env::var_os(VARIABLE).filter(|it| !it.is_empty()) {
            Some(text) => {
                Self::parse(&text.to_string_lossy()).map_err(|why| unusable(VARIABLE, why))
            }
            None => Err(Failure::usage(
                "--post needs a secret to sign with: set --webhook-secret-file or HARK_WEBHOOK_SECRET. \
                 `hark key webhook` creates one",
            )),
        }
    }

    /// Parses secrets that are separated by white space. An error never quotes the text.
    fn parse(text: &str) -> Result<Self, String> {
        let lines = text.split(['\r', '\n']);
        let lines = lines.filter(|it| !it.trim_start().starts_with('#'));
        let mut keys = Vec::new();
        for (number, word) in (1..).zip(lines.flat_map(str::split_whitespace)) {
            let encoded = word.trim_end_matches('=').strip_prefix(PREFIX);
            let bytes = encoded.and_then(|it| BASE64_STANDARD_NO_PAD.decode(it).ok());
            let bytes = bytes
                .ok_or_else(|| format!("secret {number} is not '{PREFIX}' followed by base64; `hark key webhook NEW_FILE` creates one"))?;
            if bytes.len() < SECRET_BYTES_MIN {
                return Err(format!(
                    "secret {number} has fewer than {SECRET_BYTES_MIN} bytes; `hark key webhook NEW_FILE` creates one"
                ));
            }
            keys.push(hmac::Key::new(hmac::HMAC_SHA256, &bytes));
        }
        match keys.len() {
            0 => Err("it has no secret; `hark key webhook NEW_FILE` creates one".to_owned()),
            1..=SECRETS_MAX => Ok(Self(keys)),
            _ => Err(format!(
                "at most {SECRETS_MAX} secrets are allowed; remove the old ones"
            )),
        }
    }

    /// Returns the value of the header `webhook-signature`.
    pub(crate) fn sign(&self, id: &str, seconds: i64, body: &[u8]) -> String {
        let signatures = self.0.iter().map(|key| {
            let mut context = hmac::Context::with_key(key);
            context.update(format!("{id}.{seconds}.").as_bytes());
            context.update(body);
            format!("v1,{}", BASE64_STANDARD.encode(context.sign()))
        });
        joined(signatures, " ")
    }
}

/// Puts a new secret on the first line of a file, which is created if necessary. Returns the number of its secrets.
pub(crate) fn add_secret(file: &Path) -> Outcome<usize> {
    check_name(file)?;
    let mut bytes = [0; NEW_SECRET_BYTES];
    OsEntropy.fill(&mut bytes);
    let mut text = format!("{PREFIX}{}\n", BASE64_STANDARD.encode(bytes));
    let doing = format!("write {}", file.display());
    // Resolves symbolic links so that they survive the replacement.
    let Ok(real) = file.canonicalize() else {
        files::durable::create(file, text.as_bytes(), 0o600).while_doing(doing)?;
        return Ok(1);
    };
    let old = read(file)?;
    let parse =
        |text: &str| WebhookSecrets::parse(text).map_err(|why| unusable(file.display(), why));
    parse(&old)?;
    text += &old;
    let count = parse(&text)?.0.len();
    files::durable::replace(&real, text.as_bytes(), 0o600).while_doing(doing)?;
    Ok(count)
}

fn read(file: &Path) -> Outcome<String> {
    check_name(file)?;
    // A pipe has no permissions to check.
    let text = if file.is_file() {
        files::text::read_secret(file, FILE_BYTES_MAX)
    } else {
        files::text::read(file, FILE_BYTES_MAX)
    };
    let text = text.map_err(|why| unusable(file.display(), why))?;
    Ok(text.as_str().to_owned())
}

fn check_name(file: &Path) -> Outcome {
    if file.to_string_lossy().starts_with(PREFIX) && !file.exists() {
        Err(Failure::usage(
            "a webhook secret is on the command line, which other users of this machine can read; name the file of the secret instead",
        ))
    } else {
        Ok(())
    }
}

fn unusable(source: impl Display, why: impl Display) -> Failure {
    Failure::config(format!("{source}: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_separated_by_white_space_and_checked() {
        let secret = format!("{PREFIX}{}", BASE64_STANDARD.encode([7; 32]));
        let unpadded = secret.trim_end_matches('=');
        for (text, expected) in [
            (
                format!("# new\r\n{secret}\r\n\r\n{unpadded} {secret}"),
                Ok(3),
            ),
            ("# none\n".to_owned(), Err("it has no secret")),
            (format!("{secret} sesame"), Err("secret 2 is not")),
            (format!("{secret}!"), Err("secret 1 is not")),
            (
                format!("{PREFIX}c2VzYW1l"),
                Err("secret 1 has fewer than 24"),
            ),
            (format!("{secret}\n").repeat(9), Err("at most 8")),
        ] {
            match (WebhookSecrets::parse(&text), expected) {
                (Ok(secrets), Ok(count)) => assert_eq!(secrets.0.len(), count),
                (Err(why), Err(start)) => assert!(why.starts_with(start), "{why}"),
                (parsed, _) => panic!("{text} gives {parsed:?}"),
            }
        }
    }
}
