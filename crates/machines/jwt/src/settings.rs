//! Validates the settings of an issuer.

use catalog::{IssuerSettings, KeySource};
use login::{ValidationError, check_issuer_name, check_length, check_no_credential};

const TEXT_BYTES_MAX: usize = 1024;
const AUDIENCES_MAX: usize = 16;

pub fn check_settings(name: &str, settings: &IssuerSettings) -> Result<(), ValidationError> {
    check_issuer_name(name)?;
    // Require an audience. Otherwise a token that the issuer created for any other service could be used to log in.
    if !(1..=AUDIENCES_MAX).contains(&settings.audiences.len()) {
        let why = format!("an issuer has 1 to {AUDIENCES_MAX} audiences");
        return Err(ValidationError(why));
    }
    let mut audiences = settings.audiences.iter();
    audiences.try_for_each(|it| check_text("an audience", it))?;
    check_text("an issuer's 'iss'", &settings.identifier)?;
    check_text("the name of a claim", &settings.user_claim)?;
    check_text("the name of a claim", &settings.roles_claim)?;
    match &settings.key_source {
        KeySource::Fixed => Ok(()),
        KeySource::Url(url) => check_text("the URL of the keys", url),
        KeySource::Discovery if settings.identifier.starts_with("http") => Ok(()),
        KeySource::Discovery => Err(ValidationError(
            "this 'iss' is no URL, so give the keys with --keys-file (keys) or --keys-url (keys_url)".to_owned(),
        )),
    }
}

fn check_text(what: &str, text: &str) -> Result<(), ValidationError> {
    check_length(what, text, TEXT_BYTES_MAX)?;
    check_no_credential(text)
}
