//! Login options. Secrets come from files, the environment or a prompt, never from the command line, which every user
//! of the machine can read.

mod origin;
mod secret;

use std::io::{IsTerminal as _, stderr};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use hark_client::{Access, Identity, Login, LoginFile};
use http_api::SecretText;
use serde::Deserialize;
use terminal::exit::{Failure, Outcome};
use terminal::output::note;

pub use self::origin::SettingOrigins;
use self::origin::{Method, SettingOrigin};
pub use self::secret::{new_password, read_secret, warn_of_white_space};
use crate::prompt::prompt_password;

const PASSWORD_VARIABLE: &str = "HARK_PASSWORD";
const TOKEN_VARIABLE: &str = "HARK_TOKEN";
const LOGIN: &str = "Login";

/// Options of every command, and keys of the table `[login]`.
#[derive(Debug, Clone, Default, Args, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct AccessOptions {
    /// Log in as this user, with the password in HARK_PASSWORD or --user-password-file, or typed at a prompt.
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
    /// The source of each option, which decides precedence.
    #[arg(skip)]
    #[serde(skip)]
    pub origins: SettingOrigins,
}

#[derive(Default)]
struct EnvCredentials {
    token: Option<SecretText>,
    password: Option<SecretText>,
}

/// A file with a token, or with the password of `user`.
#[derive(Debug)]
struct SecretFile {
    path: PathBuf,
    user: Option<String>,
}

impl AccessOptions {
    #[must_use]
    pub fn over(self, file: Self) -> Self {
        Self {
            user: self.user.or(file.user),
            user_password_file: self.user_password_file.or(file.user_password_file),
            token_file: self.token_file.or(file.token_file),
            ca: self.ca.or(file.ca),
            client_cert: self.client_cert.or(file.client_cert),
            client_key: self.client_key.or(file.client_key),
            origins: self.origins,
        }
    }

    pub const fn prefers_tls(&self) -> bool {
        self.ca.is_some() || self.client_cert.is_some()
    }

    /// Chooses the login method, and reads or prompts for its secret.
    pub fn resolve(&self) -> Outcome<Access> {
        if self.client_key.is_some() && self.client_cert.is_none() {
            return Err(Failure::config("--client-key needs --client-cert"));
        }
        let identity = self.client_cert.as_ref().map(|certificate| Identity {
            certificate: certificate.clone(),
            key: self.client_key.as_ref().unwrap_or(certificate).clone(),
        });

        let variables = EnvCredentials {
            token: variable(TOKEN_VARIABLE)?,
            password: variable(PASSWORD_VARIABLE)?,
        };
        let chosen = self.choose(&variables);
        if identity.is_some() && chosen.is_some_and(|(at, _)| at < self.origins.client_cert) {
            note(
                "hark: warning: the token or password in the environment or settings file logs in, not the certificate",
            );
        }

        let (login, file) = match chosen.map(|(_, method)| method) {
            Some(Method::TokenFile) => (None, self.token_file()?),
            Some(Method::TokenVariable) => (variables.token.map(token).transpose()?, None),
            Some(Method::Password) => self.password(variables.password)?,
            None => (None, None),
        };
        let from_file = file.as_ref().map(SecretFile::login).transpose()?;
        // Only a regular file can be read again later; a pipe or standard input cannot.
        let file = file.filter(|file| file.path != Path::new("-") && file.path.is_file());

        Ok(Access {
            login: login.or(from_file),
            login_file: file.map(|file| Arc::new(file) as _),
            overrides_url_login: chosen.is_some_and(|(origin, _)| origin > self.origins.server),
            authorities: self.ca.clone(),
            accepts_any_certificate: false,
            identity,
        })
    }

    /// Returns the login method with the highest precedence, and the origin of its settings.
    ///
    /// A password login needs two settings, the user and the password, and has the higher of their origins. A client
    /// certificate never overrides a token or password, because it may be meant for a proxy.
    fn choose(&self, variables: &EnvCredentials) -> Option<(SettingOrigin, Method)> {
        let SettingOrigins {
            user,
            password_file,
            token_file,
            ..
        } = self.origins;
        let in_environment =
            |it: &Option<SecretText>| it.as_ref().map(|_| SettingOrigin::Environment);

        let password = self.user_password_file.as_ref().map(|_| password_file);
        let password = password.max(in_environment(&variables.password));
        let with_user = match self.user {
            Some(_) => password.max(Some(user)),
            None => password.filter(|it| *it == SettingOrigin::CommandLine),
        };

        let offered = [
            (
                self.token_file.as_ref().map(|_| token_file),
                Method::TokenFile,
            ),
            (in_environment(&variables.token), Method::TokenVariable),
            (with_user, Method::Password),
        ];
        let best = offered
            .into_iter()
            .filter_map(|(origin, method)| Some((origin?, method)))
            .max();
        // If a password without a user is the only login given, select it anyway, so that the missing user is reported
        // as an error.
        best.or_else(|| Some((password?, Method::Password)))
    }

    fn token_file(&self) -> Outcome<Option<SecretFile>> {
        match self.token_file.clone() {
            Some(path) if path.to_string_lossy().starts_with("hark_") && !path.exists() => {
                let why =
                    format!("--token-file names a file; the token itself goes in {TOKEN_VARIABLE}");
                Err(Failure::config(why))
            }
            path => Ok(path.map(|path| SecretFile { path, user: None })),
        }
    }

    /// Returns either the login of `--user` with its password, or the file that has the password. May prompt for it.
    fn password(
        &self,
        variable: Option<SecretText>,
    ) -> Outcome<(Option<Login>, Option<SecretFile>)> {
        let is_overridden = variable.is_some() && self.origins.password_file == SettingOrigin::File;
        let file = self.user_password_file.clone().filter(|_| !is_overridden);
        let why = match (self.user.clone(), file, variable) {
            (None, ..) => {
                "there is a password, but no user: set HARK_USER, or use --user".to_owned()
            }
            // A user name may contain colons. But if no password was given, the user has more likely written
            // `NAME:PASSWORD`.
            (Some(user), None, None) if user.contains(':') => {
                format!("--user takes only a name; the password goes in {PASSWORD_VARIABLE}")
            }
            (user, Some(path), _) => return Ok((None, Some(SecretFile { path, user }))),
            (Some(user), None, Some(password)) => {
                return Ok((Some(Login::Password(user, password)), None));
            }
            // Check whether standard error is a terminal, not standard input: the prompt works even when standard input
            // is a pipe.
            (Some(user), None, None) if stderr().is_terminal() => {
                let password = prompt_password(&format!("Password of {user}:"), false)?;
                return Ok((Some(Login::Password(user, password)), None));
            }
            (Some(user), None, None) => {
                format!(
                    "user '{user}' needs a password: set {PASSWORD_VARIABLE}, or use --user-password-file"
                )
            }
        };
        Err(Failure::config(why))
    }
}

impl SecretFile {
    fn login(&self) -> Outcome<Login> {
        let secret = read_secret(&self.path)?;
        match &self.user {
            Some(user) => Ok(Login::Password(user.clone(), secret)),
            None => token(secret),
        }
    }
}

impl LoginFile for SecretFile {
    fn read(&self) -> Option<Login> {
        self.login().ok()
    }
}

fn token(SecretText(text): SecretText) -> Outcome<Login> {
    match text.trim() {
        token if token.bytes().all(|byte| byte.is_ascii_graphic()) => {
            Ok(Login::Token(SecretText(token.to_owned())))
        }
        _ => Err(Failure::config(
            "a token is one word that begins with 'hark_'",
        )),
    }
}

/// Reads a secret from the environment. An empty variable counts as unset.
fn variable(name: &str) -> Outcome<Option<SecretText>> {
    let value = std::env::var_os(name).filter(|value| !value.is_empty());
    let not_text = |_| Failure::config(format!("{name} is not UTF-8"));
    value
        .map(|it| it.into_string().map(SecretText).map_err(not_text))
        .transpose()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_from_the_source_with_higher_precedence_are_chosen() {
        use {Method::*, SettingOrigin::*};
        let origins = [File, Environment, CommandLine];
        let sources = [Password, TokenFile].map(|it| origins.map(|at| (at, it)));
        let sources = [sources.as_flattened(), &[(Environment, TokenVariable)]].concat();
        for &low in &sources {
            for &high in sources.iter().filter(|it| it.0 > low.0 && it.1 != low.1) {
                let (mut options, mut variables) = <(AccessOptions, EnvCredentials)>::default();
                for (origin, method) in [low, high] {
                    let at = &mut options.origins;
                    let file = Some("file".into());
                    match method {
                        Password => (options.user, at.user) = (Some("ann".to_owned()), origin),
                        TokenFile => (options.token_file, at.token_file) = (file, origin),
                        TokenVariable => variables.token = Some(SecretText(String::new())),
                    }
                }
                assert_eq!(options.choose(&variables), Some(high), "{low:?}");
            }
        }
    }
}
