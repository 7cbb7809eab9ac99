//! Reads the TLS files and the first user's file that the options name.

use std::path::Path;

use listener::Tls;
use login::Secret;
use node::AccessPlan;
use terminal::exit::{Failure, Outcome};
use tls::{Identity, ServerFiles, ServerTls};
use user_input::access::{read_secret, warn_of_white_space};

use crate::ServeOptions;

pub(super) fn plan(options: &ServeOptions) -> Outcome<AccessPlan> {
    let certificate = options.tls_cert.as_ref();
    let authority =
        certificate.and_then(|it| std::path::absolute(it.with_file_name("ca.crt")).ok());
    Ok(AccessPlan {
        tls: tls(options)?,
        authority: authority.filter(|path| path.is_file()),
        requires_login: options.require_login,
        first_user: options
            .first_user_file
            .as_deref()
            .map(first_user)
            .transpose()?,
    })
}

fn tls(options: &ServeOptions) -> Outcome<Option<Tls>> {
    let needs_more = options.tls_only || options.tls_client_ca.is_some();
    let identity = match (options.tls_cert.clone(), options.tls_key.clone()) {
        (Some(certificate), Some(key)) => Identity { certificate, key },
        (None, None) if !needs_more => return Ok(None),
        _ => {
            let why =
                "TLS needs both --tls-cert and --tls-key; `hark init --hosts HOST` makes them";
            return Err(Failure::config(why));
        }
    };
    let server = ServerTls::load(ServerFiles {
        identity,
        client_authorities: options.tls_client_ca.clone(),
    });
    Ok(Some(Tls {
        server: server.map_err(|error| Failure::config(error.to_string()))?,
        is_required: options.tls_only,
    }))
}

fn first_user(path: &Path) -> Outcome<(String, Secret)> {
    let wrong = |why: &str| Failure::config(format!("{}: {why}", path.display()));
    let line = read_secret(path)?;
    let (name, password) = line
        .0
        .split_once(':')
        .ok_or_else(|| wrong("write NAME:PASSWORD"))?;
    let name = name.trim();
    warn_of_white_space(password);
    let checked = login::check_user_name(name).and_then(|()| login::check_password(password));
    checked.map_err(|invalid| wrong(&invalid.0))?;
    Ok((name.to_owned(), password.to_owned().into()))
}
