//! Chooses among several logins: the command line overrides the environment, which overrides the settings file.

use clap::ArgMatches;
use clap::parser::ValueSource;

/// The source of a setting, in ascending precedence.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SettingOrigin {
    #[default]
    File,
    Environment,
    CommandLine,
}

#[derive(Debug, Clone, Copy, Default)]
pub struct SettingOrigins {
    pub(super) user: SettingOrigin,
    pub(super) password_file: SettingOrigin,
    pub(super) token_file: SettingOrigin,
    pub(super) client_cert: SettingOrigin,
    /// The origin of the list of servers, whose URLs may contain a login.
    pub(super) server: SettingOrigin,
}

/// A login method. If two methods come from the same origin, the later variant takes precedence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Method {
    Password,
    TokenVariable,
    TokenFile,
}

impl SettingOrigins {
    /// Determines the origin of each login option from the parsed arguments. An option that is absent from `matches`
    /// can only come from the settings file.
    pub fn of(matches: &ArgMatches) -> Self {
        let origin = |id| match matches.value_source(id) {
            None => SettingOrigin::File,
            Some(ValueSource::CommandLine) => SettingOrigin::CommandLine,
            Some(_) => SettingOrigin::Environment,
        };
        Self {
            user: origin("user"),
            password_file: origin("user_password_file"),
            token_file: origin("token_file"),
            client_cert: origin("client_cert"),
            server: origin("server"),
        }
    }
}
