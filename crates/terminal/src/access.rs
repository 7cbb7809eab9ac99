//! How a command logs in. Secrets come from files, the environment or the keyboard, never from the command line, which
//! every user of the machine can read.

use std::fs::File;
use std::io::{IsTerminal as _, Read, stderr, stdin};
use std::path::{Path, PathBuf};

use clap::Args;
use client::{Access, Identity, Login};
use http_api::SecretText;
use model::limits::PASSWORD_BYTES_MAX;
use serde::Deserialize;

use crate::exit::{Failure, Outcome};
use crate::prompt::prompt_password;

const PASSWORD_VARIABLE: &str = "HARK_PASSWORD";
const TOKEN_VARIABLE: &str = "HARK_TOKEN";
/// Room for a name and a password in UTF-16.
const FILE_BYTES_MAX: u64 = 4 * PASSWORD_BYTES_MAX as u64;
const LOGIN: &str = "Login";

/// Options of every command, and keys of the table `[login]`.
#[derive(Debug, Clone, Default, Args, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct AccessOptions {
    /// Log in as this user, with the password in HARK_PASSWORD or --user-password-file; a terminal is
    /// asked.
    #[arg(long, global = true, env = "HARK_USER", value_name = "NAME", help_heading = LOGIN)]
    pub user: Option<String>,
    /// File with the password of --user.
    #[arg(long, global = true, env = "HARK_PASSWORD_FILE", value_name = "FILE", help_heading = LOGIN)]
    pub user_password_file: Option<PathBuf>,
    /// Log in with the token in this file. HARK_TOKEN can hold one instead.
    #[arg(long, global = true, env = "HARK_TOKEN_FILE", value_name = "FILE", help_heading = LOGIN)]
    pub token_file: Option<PathBuf>,
    /// Trust the authorities in this file instead of the system's; servers without a scheme use https.
    #[arg(long, global = true, env = "HARK_CA", value_name = "FILE", help_heading = LOGIN)]
    pub ca: Option<PathBuf>,
    /// Log in with this certificate.
    #[arg(long, global = true, env = "HARK_CLIENT_CERT", value_name = "FILE", help_heading = LOGIN)]
    pub client_cert: Option<PathBuf>,
    /// The key of --client-cert [default: in the same file].
    #[arg(long, global = true, env = "HARK_CLIENT_KEY", value_name = "FILE", help_heading = LOGIN)]
    pub client_key: Option<PathBuf>,
    /// Whether the user stands on the command line itself, and so counts before a token in the environment.
    #[arg(skip)]
    #[serde(skip)]
    pub names_user: bool,
}

impl AccessOptions {
    /// These options; where they say nothing, those.
    #[must_use]
    pub fn over(self, below: Self) -> Self {
        // A secret in the file of settings must not replace one from the environment, or turn a user into another.
        let is_set = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
        let has_login = self.user.is_some() || is_set(TOKEN_VARIABLE);
        let password_file = below
            .user_password_file
            .filter(|_| !is_set(PASSWORD_VARIABLE));
        Self {
            token_file: self
                .token_file
                .or_else(|| below.token_file.filter(|_| !has_login)),
            user: self.user.or(below.user),
            user_password_file: self.user_password_file.or(password_file),
            names_user: self.names_user,
            ca: self.ca.or(below.ca),
            client_cert: self.client_cert.or(below.client_cert),
            client_key: self.client_key.or(below.client_key),
        }
    }

    /// Whether a server without a scheme is reached over TLS.
    pub const fn prefers_tls(&self) -> bool {
        self.ca.is_some() || self.client_cert.is_some()
    }

    /// Reads the secret, or asks for it.
    pub fn resolve(&self) -> Outcome<Access> {
        if self.client_key.is_some() && self.client_cert.is_none() {
            return Err(Failure::config("--client-key needs --client-cert"));
        }
        let identity = self.client_cert.as_ref().map(|certificate| Identity {
            certificate: certificate.clone(),
            key: self.client_key.as_ref().unwrap_or(certificate).clone(),
        });
        Ok(Access {
            login: self.login()?,
            authorities: self.ca.clone(),
            accepts_any_certificate: false,
            identity,
        })
    }

    fn login(&self) -> Outcome<Option<Login>> {
        if let Some(file) = &self.token_file {
            if file.to_string_lossy().starts_with("hark_") && !file.exists() {
                let why =
                    format!("--token-file names a file; the token itself goes in {TOKEN_VARIABLE}");
                return Err(Failure::config(why));
            }
            return token(&read_secret(file)?.0).map(Some);
        }
        if let Some(text) = variable(TOKEN_VARIABLE)?.filter(|_| !self.names_user) {
            return token(&text).map(Some);
        }
        let password = match &self.user_password_file {
            Some(file) => Some(read_secret(file)?),
            None => variable(PASSWORD_VARIABLE)?.map(SecretText),
        };
        let why = match (self.user.clone(), password) {
            (None, None) => return Ok(None),
            (Some(user), _) if user.contains(':') => {
                format!("--user takes only a name; the password goes in {PASSWORD_VARIABLE}")
            }
            (Some(user), Some(password)) => return Ok(Some(Login::Password(user, password))),
            // The keyboard is found also when standard input has messages.
            (Some(user), None) if stderr().is_terminal() => {
                let password = prompt_password(&format!("Password of {user}:"), false)?;
                return Ok(Some(Login::Password(user, password)));
            }
            (Some(user), None) => {
                format!(
                    "user '{user}' needs a password: set {PASSWORD_VARIABLE}, or use --user-password-file"
                )
            }
            (None, Some(_)) => {
                "there is a password, but no user: set HARK_USER, or use --user".to_owned()
            }
        };
        Err(Failure::config(why))
    }
}

/// A password that is to be set: from a file, or typed twice.
pub fn new_password(file: Option<&Path>) -> Outcome<SecretText> {
    match file {
        Some(file) if file != "-" || !stdin().is_terminal() => read_secret(file),
        _ if stdin().is_terminal() && stderr().is_terminal() => {
            prompt_password("New password:", true)
        }
        _ => Err(Failure::usage(
            "there is no terminal to ask for the password: use --password-file FILE, or - for standard input",
        )),
    }
}

/// The one line of a file or a pipe, without its line end; `-` is standard input.
pub fn read_secret(path: &Path) -> Outcome<SecretText> {
    let (source, name): (Box<dyn Read>, _) = match path == "-" {
        true => (Box::new(stdin()), "standard input".to_owned()),
        false => {
            let name = path.display().to_string();
            let file =
                File::open(path).map_err(|error| Failure::config(format!("{name}: {error}")))?;
            (Box::new(file), name)
        }
    };
    one_line(source).map_err(|why| Failure::config(format!("{name}: {why}")))
}

fn one_line(source: impl Read) -> Result<SecretText, String> {
    let mut bytes = Vec::new();
    let read = source.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes);
    if read.map_err(|error| error.to_string())? as u64 > FILE_BYTES_MAX {
        return Err("it is too long for a password or a token".to_owned());
    }
    let text = textfile::decoded(&bytes).map_err(|error| error.to_string())?;
    match text.trim_end_matches(['\r', '\n']) {
        "" => Err("it is empty".to_owned()),
        line if line.contains(['\r', '\n']) => Err("it has more than one line".to_owned()),
        line => Ok(SecretText(line.to_owned())),
    }
}

fn token(text: &str) -> Outcome<Login> {
    match text.trim() {
        token if token.bytes().all(|byte| byte.is_ascii_graphic()) => {
            Ok(Login::Token(SecretText(token.to_owned())))
        }
        _ => Err(Failure::config(
            "a token is one word that begins with 'hark_'",
        )),
    }
}

/// An empty one is like none.
fn variable(name: &str) -> Outcome<Option<String>> {
    let value = std::env::var_os(name).filter(|value| !value.is_empty());
    let not_text = |_| Failure::config(format!("{name} is not UTF-8"));
    value
        .map(|it| it.into_string().map_err(not_text))
        .transpose()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_read_as_people_save_it() {
        let utf_16 = Vec::from_iter(
            "\u{feff}pä ss\r\n"
                .encode_utf16()
                .flat_map(u16::to_le_bytes),
        );
        let rows: [(&[u8], _); 8] = [
            ("pä ss".as_bytes(), Ok("pä ss")),
            ("\u{feff}pä ss\r\n\r\n".as_bytes(), Ok("pä ss")),
            (&utf_16, Ok("pä ss")),
            (b" a \n", Ok(" a ")),
            (b"\n", Err("empty")),
            (b"a\nb\n", Err("more than one line")),
            (b"p\xe4ss", Err("UTF-8")),
            (&[b'a'; 5000], Err("too long")),
        ];
        for (bytes, expected) in rows {
            match (one_line(bytes), expected) {
                (Ok(SecretText(read)), Ok(expected)) => assert_eq!(read, expected),
                (Err(why), Err(expected)) => assert!(why.contains(expected), "{why}"),
                (read, _) => panic!("{bytes:?} gives {read:?}"),
            }
        }
    }
}
