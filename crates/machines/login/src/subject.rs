//! The principals by which rules match a client: its user, and for a JWT also its issuer and its roles.
//!
//! The user of a JWT is `ISSUER:USER`. The catalog refuses a stored user whose name begins with an issuer's name and a
//! colon. Conversely, it refuses an issuer if a stored user's name already begins that way. So a token never logs in as
//! a stored user.

use std::borrow::Cow;
use std::fmt::Write as _;

use catalog::{ROLE_PREFIX, issuer_of};
use model::limits::USER_NAME_BYTES_MAX;
use sorted::SortedSet;

use crate::names::check_length;
use crate::{ANONYMOUS, EVERYBODY, ValidationError, check_no_credential, check_user_name};

const ISSUER_NAME_BYTES_MAX: usize = 32;

/// The identity against which rules are matched: a user, its roles, and an MQTT client id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Subject<'a> {
    /// The user, or `None` for a client that has not logged in.
    user: Option<&'a str>,
    /// The additional principals of a JWT, one per line: `ISSUER:*`, and `role:ISSUER:ROLE` for each role.
    memberships: &'a str,
    /// The client id of an MQTT connection.
    client: Option<&'a str>,
}

/// A stored user, or an anonymous client. Neither has roles.
impl<'a> From<Option<&'a str>> for Subject<'a> {
    fn from(user: Option<&'a str>) -> Self {
        Self {
            user,
            memberships: "",
            client: None,
        }
    }
}

impl<'a> Subject<'a> {
    /// Parses a subject: the first line is the user or [`ANONYMOUS`], and each following line is an additional
    /// principal.
    pub fn parse(text: &'a str) -> Self {
        let (user, memberships) = text.split_once('\n').unwrap_or((text, ""));
        let user = Some(user).filter(|it| *it != ANONYMOUS);
        Self {
            user,
            memberships,
            client: None,
        }
    }

    #[must_use]
    pub const fn with_client(self, client: Option<&'a str>) -> Self {
        Self { client, ..self }
    }

    pub(crate) const fn client(self) -> Option<&'a str> {
        self.client
    }

    /// Returns the subject of a JWT, in the form that [`parse`](Self::parse) reads. Omits roles whose names are not
    /// valid in a rule.
    pub fn text_of_token(
        issuer: &str,
        user: &str,
        roles: &[String],
    ) -> Result<String, ValidationError> {
        let user = format!("{issuer}:{user}");
        check_qualified(&user)?;
        let roles = roles.iter().map(|it| format!("{ROLE_PREFIX}{issuer}:{it}"));
        let roles = SortedSet::from_iter(roles.filter(|it| check_qualified(it).is_ok()));
        let mut text = format!("{user}\n{issuer}:{EVERYBODY}");
        for role in &roles {
            text.extend(["\n", role.as_str()]);
        }
        Ok(text)
    }

    pub const fn user(self) -> Option<&'a str> {
        self.user
    }

    /// Returns the roles in the form that rules use: `role:ISSUER:ROLE`.
    pub fn roles(self) -> impl Iterator<Item = &'a str> {
        self.memberships().filter(|it| it.starts_with(ROLE_PREFIX))
    }

    /// Returns all principals whose rules apply: the user, `*` and those from a JWT, or only `anonymous`.
    pub fn principals(self) -> impl Iterator<Item = &'a str> {
        let own = [
            self.user.or(Some(ANONYMOUS)),
            self.user.and(Some(EVERYBODY)),
        ];
        own.into_iter().flatten().chain(self.memberships())
    }

    /// Formats the subject for [`parse`](Self::parse). Includes only the additional principals for which `keep` returns
    /// true.
    pub fn text(self, mut keep: impl FnMut(&str) -> bool) -> String {
        let mut text = self.user.unwrap_or(ANONYMOUS).to_owned();
        for principal in self.memberships().filter(|it| keep(it)) {
            text.extend(["\n", principal]);
        }
        text
    }

    fn memberships(self) -> impl Iterator<Item = &'a str> {
        self.memberships.split_terminator('\n')
    }
}

/// Returns the text that replaces `{user}` in the name of a topic, group or transactional id.
///
/// The text is valid in a topic's name and has no dot. It is unique to the user, because only escaped names contain `__`,
/// and escaping is reversible.
pub fn user_in_names(user: &str) -> Cow<'_, str> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    if user.bytes().all(|it| is_plain(it) || it == b'_') && !user.contains("__") {
        return user.into();
    }
    // Escape a name without a colon as if it began with one. That cannot collide, because no real name begins with a colon.
    let mut escaped = String::from(if user.contains(':') { "" } else { "__" });
    for byte in user.bytes() {
        match byte {
            b':' => escaped.push_str("__"),
            _ if is_plain(byte) => escaped.push(byte.into()),
            _ => {
                let _ = write!(escaped, "_{byte:02X}");
            }
        }
    }
    escaped.into()
}

pub fn check_issuer_name(name: &str) -> Result<(), ValidationError> {
    let is_allowed = |it: char| it.is_ascii_lowercase() || it.is_ascii_digit() || it == '-';
    let is_valid = name.len() <= ISSUER_NAME_BYTES_MAX
        && name.starts_with(|it: char| it.is_ascii_lowercase())
        && name.chars().all(is_allowed)
        && ROLE_PREFIX.strip_suffix(':') != Some(name);
    is_valid.then_some(()).ok_or_else(|| {
        ValidationError(format!(
            "an issuer's name has up to {ISSUER_NAME_BYTES_MAX} lower-case letters, digits and '-', begins with a letter, and is not 'role'"
        ))
    })
}

pub(crate) fn check_principal(principal: &str) -> Result<(), ValidationError> {
    match principal.split_once(':') {
        None if [EVERYBODY, ANONYMOUS].contains(&principal) => Ok(()),
        None => check_user_name(principal),
        Some((issuer, EVERYBODY)) => check_issuer_name(issuer),
        Some(_) if check_qualified(principal).is_ok() => Ok(()),
        Some(_) if principal.starts_with(ROLE_PREFIX) => check_qualified(principal),
        Some(_) => check_user_name(principal),
    }
}

/// Checks `ISSUER:USER` or `role:ISSUER:ROLE`.
fn check_qualified(principal: &str) -> Result<(), ValidationError> {
    check_length("a user's or role's name", principal, USER_NAME_BYTES_MAX)?;
    check_no_credential(principal)?;
    let is_issuer = issuer_of(principal).is_some_and(|it| check_issuer_name(it).is_ok());
    let qualified = principal.strip_prefix(ROLE_PREFIX).unwrap_or(principal);
    let name = qualified.split_once(':').unwrap_or_default().1;
    if is_issuer && !name.is_empty() && !name.contains('*') && name.trim_end() == name {
        Ok(())
    } else {
        Err(ValidationError(
            "the names of an issuer are ISSUER:USER, ISSUER:* and role:ISSUER:ROLE, with the issuer in lower case and no other '*'".to_owned(),
        ))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    #[test]
    fn a_name_is_escaped_only_if_it_must_be() {
        let rows = [
            ("sensor_1-a", "sensor_1-a"),
            ("corp:ann", "corp__ann"),
            ("corp:a@b.c", "corp__a_40b_2Ec"),
            ("k8s:system:a", "k8s__system__a"),
            ("ann.lee", "__ann_2Elee"),
            ("corp__ann", "__corp_5F_5Fann"),
        ];
        for (user, expected) in rows {
            assert_eq!(user_in_names(user), expected);
        }
    }

    #[test]
    fn no_two_users_share_a_name() {
        let mut names = vec![String::new()];
        let mut seen = HashMap::new();
        for _ in 0..6 {
            let longer =
                |name: &String| ["a", ":", "_", ".", "2E", "5F"].map(|it| format!("{name}{it}"));
            names = names.iter().flat_map(longer).collect();
            // An issuer's name is not empty.
            for name in names.iter().filter(|it| !it.starts_with(':')) {
                let escaped = user_in_names(name).into_owned();
                assert!(!escaped.contains('.'));
                assert_eq!(seen.insert(escaped, name.clone()), None, "{name}");
            }
        }
    }

    #[test]
    fn principals_name_users_issuers_and_roles() {
        for name in [
            "*",
            "ann",
            "corp:*",
            "00:1B:44:11:3A:B7",
            "/:guest",
            "corp:a:b|c",
            "role:corp:Domain Admins",
        ] {
            assert_eq!(check_principal(name), Ok(()));
        }
        for name in [
            "User:ann",
            "corp:",
            ":a",
            "corp:a*",
            "role:a",
            "role:*",
            "role:corp:*",
            "role:role:a",
        ] {
            assert!(check_principal(name).is_err(), "{name}");
        }
    }
}
