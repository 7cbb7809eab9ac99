//! The patterns of rules for MQTT names: filters in which a whole level may stand for the user's name.

use wire::mqtt::{Filter, ONE_LEVEL};

use crate::{Effect, ValidationError};

const USER_LEVEL: &str = "{user}";

/// Refuses an invalid filter, and placeholders that would silently match only themselves.
pub(crate) fn check_pattern(pattern: &str) -> Result<(), ValidationError> {
    let filter = catalog::parse_mqtt_filter(pattern);
    let filter = filter.map_err(|why| ValidationError(why.to_string()))?;
    let mut literals = filter.levels().filter(|level| *level != USER_LEVEL);
    match literals.find_map(placeholder_error) {
        Some(why) => Err(ValidationError(why.to_owned())),
        None => Ok(()),
    }
}

/// Returns the filter that a pattern means for a user. If the user's name cannot be one literal level, an allowance
/// matches nothing and a denial matches any level.
pub(crate) fn filter_for(pattern: &Filter, user: Option<&str>, effect: Effect) -> Option<Filter> {
    if !pattern.levels().any(|level| level == USER_LEVEL) {
        return Some(pattern.clone());
    }
    let name = match (user.filter(|it| !it.contains(['/', '+', '#'])), effect) {
        (Some(name), _) => name,
        (None, Effect::Allow) => return None,
        (None, Effect::Deny) => ONE_LEVEL,
    };
    let levels = pattern.levels();
    let levels = levels.map(|level| if level == USER_LEVEL { name } else { level });
    Vec::from_iter(levels).join("/").parse().ok()
}

fn placeholder_error(level: &str) -> Option<&'static str> {
    let has_braces = level
        .split_once('{')
        .is_some_and(|(_, it)| it.contains('}'));
    Some(if level.contains(USER_LEVEL) {
        "{user} must be a whole level of the MQTT filter, as in devices/{user}/#"
    } else if level.contains("%u") {
        "write {user} in place of Mosquitto's %u, as a whole level: devices/{user}/#"
    } else if has_braces || has_client_id(level) {
        "the only placeholder in an MQTT filter is {user}, as in devices/{user}/#; there is none for the client id, because a client can choose any"
    } else {
        return None;
    })
}

/// Returns true if a level has Mosquitto's `%c`, other than as the start of a percent-encoded byte such as `%c3`.
fn has_client_id(level: &str) -> bool {
    let mut rests = level.split("%c").skip(1);
    rests.any(|rest| !rest.starts_with(|c: char| c.is_ascii_hexdigit()))
}

#[cfg(test)]
mod tests {
    use crate::Operation::{Read, Write};
    use crate::rules::tests::rule;
    use crate::{Effect, Resource, Rules, check_rule};

    #[test]
    fn invalid_patterns_are_explained() {
        let long = format!("read mqtt {}", "a".repeat(1025));
        let rows = [
            ("read mqtt devices/{user}/#", ""),
            ("all mqtt {user}/+/{user}", ""),
            ("write mqtt $SYS/100%/caf%c3%a9/{/*", ""),
            ("describe mqtt #", "but read, write, all"),
            ("admin mqtt #", "but read, write, all"),
            ("read mqtt a/#/b", "comes last"),
            ("read mqtt dev-{user}/#", "whole level"),
            ("read mqtt a/{client}", "client id"),
            ("read mqtt a/{User}", "only placeholder"),
            ("read mqtt a/${username}", "only placeholder"),
            ("read mqtt a/%c/#", "client id"),
            ("read mqtt a/%u/#", "Mosquitto"),
            ("read mqtt $share/g/a", "filter that follows"),
            (&long, "1024 bytes"),
        ];
        for (text, expected) in rows {
            let why = check_rule(&rule(&format!("allow * {text}"))).err();
            assert_eq!(why.is_none(), expected.is_empty(), "{text}: {why:?}");
            assert!(why.is_none_or(|it| it.0.contains(expected)), "{text}");
        }
    }

    #[test]
    fn the_user_is_one_literal_level() {
        use Effect::{Allow, Deny};
        let rules = [
            "allow * all mqtt d/{user}/#",
            "allow * read mqtt news",
            "allow ann write mqtt {user}/{user}",
            "deny * write mqtt d/{user}/cmd",
            "allow anonymous read mqtt open/#",
            "allow anonymous read mqtt open/{user}",
            "deny anonymous all mqtt x/{user}",
            "allow ann all topic *",
        ];
        let rules = Rules::new(&rules.map(rule));
        let rows = [
            (Some("ann"), Read, Allow, "d/ann/# news"),
            (Some("ann"), Write, Allow, "ann/ann d/ann/#"),
            (Some("ann"), Write, Deny, "d/ann/cmd"),
            (Some("ann"), Read, Deny, ""),
            (Some("a/b"), Read, Allow, "news"),
            (Some("+"), Write, Allow, ""),
            (Some("a#"), Write, Allow, ""),
            (Some("a/b"), Write, Deny, "d/+/cmd"),
            (None, Read, Allow, "open/#"),
            (None, Write, Deny, "x/+"),
        ];
        for (user, operation, effect, expected) in rows {
            let filters = rules.mqtt_filters(user.into(), operation, effect);
            let filters = Vec::from_iter(filters.iter().map(|it| it.as_str())).join(" ");
            assert_eq!(filters, expected, "{user:?} {operation:?} {effect:?}");
        }
    }

    #[test]
    fn an_allowance_admits_anonymous_clients_and_grants_no_topic() {
        let rules = Rules::new([&rule("allow anonymous all mqtt #")]);
        assert!(rules.admit_anonymous());
        assert!(!rules.allow(None.into(), Read, Resource::Topic(&"mqtt".parse().unwrap())));
    }
}
