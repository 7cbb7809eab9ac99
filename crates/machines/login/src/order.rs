//! The order in which to apply several rule changes, each of which is a separate command.

use crate::Operation::{All, Write};
use crate::{AclEntry, Effect};

/// Returns a key by which to sort rules that are added, or removed, together.
///
/// Changes that remove rights come first, so that no intermediate state allows more than the initial and final states.
/// Among those, `write` is removed first: a subscriber that loses `read` is disconnected, and its MQTT will message
/// would be published if it could still write.
pub fn change_order(rule: &AclEntry, is_added: bool) -> (bool, bool) {
    let grants = (rule.effect == Effect::Allow) == is_added;
    (grants, !grants && !matches!(rule.operation, Write | All))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::tests::rule;

    #[test]
    fn revocations_come_first_and_begin_with_writes() {
        let rules = [
            "+ a read mqtt x",
            "+ a write mqtt x",
            "- a read mqtt x",
            "- a all mqtt x",
        ];
        for (is_added, expected) in [(false, [1, 0, 2, 3]), (true, [3, 2, 0, 1])] {
            let mut order = [0, 1, 2, 3];
            order.sort_by_key(|it| change_order(&rule(rules[*it]), is_added));
            assert_eq!(order, expected);
        }
    }
}
