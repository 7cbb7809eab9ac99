//! The login and the certificates that a client currently uses.
//!
//! Their files are reloaded only after a server rejects them, because a replacement may be half written or not valid
//! yet.

use parking_lot::Mutex;
use reqwest::Response;
use tls::Fingerprint;

use crate::client::CONNECT_TIMEOUT;
use crate::url::ServerUrl;
use crate::{Access, CallError, Client, ErrorCode, InvalidServer, Login, Request};

/// The credentials that all clones of a client share.
#[derive(Debug)]
pub(crate) struct Credentials {
    access: Access,
    uses_tls: bool,
    current: Mutex<Current>,
}

#[derive(Debug)]
struct Current {
    /// Rebuilt when the certificates change, because its pooled connections use the old ones.
    http: reqwest::Client,
    certificates: Fingerprint,
    login: Option<Login>,
    generation: Generation,
}

/// A counter that increases whenever a reload changes the login or the certificates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Generation(u64);

impl Credentials {
    pub(crate) fn new(access: Access, uses_tls: bool) -> Result<Self, InvalidServer> {
        let current = Mutex::new(Current {
            certificates: access.fingerprint(),
            http: http(&access, uses_tls)?,
            login: access.login.clone(),
            generation: Generation(0),
        });
        Ok(Self {
            access,
            uses_tls,
            current,
        })
    }

    pub(crate) fn http(&self) -> reqwest::Client {
        self.current.lock().http.clone()
    }

    pub(crate) fn login(&self) -> Option<Login> {
        self.current.lock().login.clone()
    }

    pub(crate) const fn has_login(&self) -> bool {
        self.access.login.is_some()
    }

    #[cfg(test)]
    pub(crate) fn set_http(&self, http: reqwest::Client) {
        self.current.lock().http = http;
    }

    /// Reloads the files, and returns whether the credentials are newer than the `refused` generation.
    fn renew(&self, refused: Generation) -> bool {
        let login = self.access.login_file.as_ref().and_then(|file| file.read());
        let (certificates, mut current) = (self.access.fingerprint(), self.current.lock());
        if login.is_some() && login != current.login {
            current.login = login;
            current.generation.0 += 1;
        }
        if certificates != current.certificates
            && let Ok(http) = http(&self.access, self.uses_tls)
        {
            (current.http, current.certificates) = (http, certificates);
            current.generation.0 += 1;
        }
        current.generation != refused
    }

    /// Appends likely causes of a rejection that only the client can detect.
    fn explain(&self, mut error: CallError) -> CallError {
        match (&mut error, &self.access.identity) {
            (CallError::Insecure(why), Some(own)) if why.is_client_certificate_rejected => {
                for problem in own.problems_as_client() {
                    why.message += &format!("\nNote: {problem}");
                }
            }
            (CallError::Refused { message, .. }, _) => {
                if let Some(Login::Password(_, password)) = self.login()
                    && password.0.trim() != password.0
                {
                    *message += "; the password begins or ends with white space, which counts as part of it";
                }
            }
            _ => {}
        }
        error
    }
}

impl Client {
    /// Sends a request to one server. If the server rejects the credentials and their files have changed, retries once.
    pub(crate) async fn send(
        &self,
        server: &ServerUrl,
        request: &Request,
    ) -> Result<Response, CallError> {
        let mut may_renew = true;
        loop {
            let generation = self.credentials.current.lock().generation;
            match self.send_once(server, request).await {
                Ok(mut response) => {
                    response.extensions_mut().insert(generation);
                    return Ok(response);
                }
                Err(error) if !is_about_credentials(&error) => return Err(error),
                Err(_) if may_renew && self.credentials.renew(generation) => may_renew = false,
                Err(error) => return Err(self.credentials.explain(error)),
            }
        }
    }

    /// Returns whether `error` ended this stream because of credentials that have since been replaced.
    pub fn has_renewed(&self, stream: &Response, error: &CallError) -> bool {
        let generation = stream.extensions().get();
        is_about_credentials(error) && generation.is_some_and(|it| self.credentials.renew(*it))
    }
}

fn is_about_credentials(error: &CallError) -> bool {
    matches!(error, CallError::Insecure(_)) || error.code() == Some(ErrorCode::NotAuthenticated)
}

fn http(access: &Access, uses_tls: bool) -> Result<reqwest::Client, InvalidServer> {
    let http = access.http(uses_tls);
    http.map_err(|error| InvalidServer(error.to_string()))?
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        // Servers treat requests without a user agent as coming from the first release.
        .user_agent(concat!("hark/", env!("CARGO_PKG_VERSION")))
        .redirect(reqwest::redirect::Policy::none())
        .build()
        .map_err(|error| InvalidServer(format!("cannot start the HTTP client: {error}")))
}
