//! Decides whether the rules allow an operation on at least one topic name, or on all topic names.

use model::TopicName;

use super::{NameIndex, Resource, Rules, Verdict, bit};
use crate::{Operation, Subject};

const NAME_CHARACTERS: &str = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-";

impl Rules {
    /// Returns whether some valid name exists for which [`allow`](Self::allow) is true.
    #[must_use]
    pub fn allow_some_topic(&self, subject: Subject<'_>, operation: Operation) -> bool {
        let allows = |(start, index): &(String, &NameIndex)| {
            let mut exact = index.exact.keys().map(|it| format!("{start}{it}"));
            let mut prefixes = index.prefixes.keys().map(|it| format!("{start}{it}"));
            exact.any(|name| self.allow_name(subject, operation, &name))
                || prefixes.any(|prefix| self.allow_extension(subject, operation, &prefix))
        };
        self.topic_indexes(subject).iter().any(allows)
            || self.allow_extension(subject, operation, "")
    }

    /// Returns whether a rule allows the operation on `*`, and none denies it on any topic.
    #[must_use]
    pub fn allow_every_topic(&self, subject: Subject<'_>, operation: Operation) -> bool {
        let indexes = self.topic_indexes(subject);
        let mut all = self.resource_rights_of(subject);
        let verdicts = indexes
            .iter()
            .map(|(_, it)| it.exact.values().chain(it.prefixes.values()));
        all.any(|it| it.topics.common.prefix_verdict("").allowed & bit(operation) != 0)
            && verdicts
                .flatten()
                .all(|verdict| verdict.denied & bit(operation) == 0)
    }

    /// Returns whether a rule that names the topic without a wildcard allows the operation. Ignores denials.
    pub(crate) fn allow_by_name(
        &self,
        subject: Subject<'_>,
        operation: Operation,
        topic: &TopicName,
    ) -> bool {
        let exact =
            |index: &NameIndex, name: &str| index.exact.get(name).copied().unwrap_or_default();
        let mut rights = self.resource_rights_of(subject);
        rights.any(|it| {
            it.topics
                .verdict(subject.user(), topic.as_str(), exact)
                .allowed
                & bit(operation)
                != 0
        })
    }

    /// Returns whether any `deny` rule applies to a user. If none does, a caller can skip the checks for denials on
    /// derived resources, such as the MQTT names in a topic.
    #[must_use]
    pub fn has_denials(&self, subject: Subject<'_>) -> bool {
        self.rights_of(subject).any(|rights| rights.has_denial)
    }

    fn topic_indexes(&self, subject: Subject<'_>) -> Vec<(String, &NameIndex)> {
        let rights = self.resource_rights_of(subject);
        rights
            .flat_map(|it| it.topics.indexes(subject.user()))
            .collect()
    }

    fn allow_name(&self, subject: Subject<'_>, operation: Operation, name: &str) -> bool {
        user_topic(name).is_some_and(|name| self.allow(subject, operation, Resource::Topic(&name)))
    }

    /// Returns whether the operation is allowed on some topic name that starts with `prefix`.
    ///
    /// The search ends at once unless the prefix rules allow the operation. It tries longer names only if `prefix`
    /// itself is invalid or denied by an exact rule, so it stays small.
    fn allow_extension(&self, subject: Subject<'_>, operation: Operation, prefix: &str) -> bool {
        if !matches!(prefix, "" | "." | "..") && user_topic(prefix).is_none() {
            return false;
        }
        let verdicts = self.resource_rights_of(subject).map(|rights| {
            let verdict = rights
                .topics
                .verdict(subject.user(), prefix, NameIndex::prefix_verdict);
            match operation {
                Operation::Create => verdict.and(rights.cluster),
                _ => verdict,
            }
        });
        let verdict = verdicts.fold(Verdict::default(), Verdict::and);
        if verdict.allowed & !verdict.denied & bit(operation) == 0 {
            return false;
        }
        let mut longer = NAME_CHARACTERS.chars().map(|it| format!("{prefix}{it}"));
        self.allow_name(subject, operation, prefix)
            || longer.any(|prefix| self.allow_extension(subject, operation, &prefix))
    }
}

fn user_topic(name: &str) -> Option<TopicName> {
    let name = name.parse::<TopicName>().ok();
    name.filter(|name| !name.is_internal())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::tests::rule;

    fn may_create(rules: &str) -> bool {
        let rules = Vec::from_iter(rules.split(';').map(rule));
        Rules::new(&rules).allow_some_topic(Subject::parse("ann"), Operation::Create)
    }

    #[test]
    fn a_creatable_name_is_found_if_one_exists() {
        let cases = [
            ("+ ann write topic *", false),
            ("+ bob create topic *", false),
            ("+ * create topic a", true),
            ("+ ann create cluster", true),
            ("+ ann admin topic a.*", true),
            ("+ ann create topic __*", true),
            ("+ ann create topic __hark*", false),
            ("+ ann create topic a; - ann all topic a", false),
            ("+ ann create topic a*; - ann create topic a", true),
            ("+ ann create topic a*; - ann create topic aa*", true),
            ("+ ann create topic ab*; - * create topic a*", false),
            ("+ ann create topic *; - ann create cluster", false),
            ("+ ann create cluster; - ann create topic *", false),
        ];
        for (rules, expected) in cases {
            assert_eq!(may_create(rules), expected, "{rules}");
        }
    }

    #[test]
    fn one_denial_is_enough_to_lack_a_right_on_every_topic() {
        let cases = [
            ("+ ann read topic *", true),
            ("+ * all topic *; - ann write topic a", true),
            ("+ ann read topic a*", false),
            ("+ ann write topic *", false),
            ("+ ann read topic *; - ann read topic a", false),
            ("+ ann read topic *; - * all topic a*", false),
        ];
        for (text, expected) in cases {
            let rules = Rules::new(&Vec::from_iter(text.split(';').map(rule)));
            let is_allowed = rules.allow_every_topic(Subject::parse("ann"), Operation::Read);
            assert_eq!(is_allowed, expected, "{text}");
        }
    }

    #[test]
    fn denials_can_cover_a_prefix_between_them() {
        let denials = NAME_CHARACTERS.chars();
        let denials = String::from_iter(denials.map(|it| format!("; - ann create topic a{it}*")));
        let rules = format!("+ ann create topic a*{denials}");
        assert!(may_create(&rules));
        assert!(!may_create(&format!("{rules}; - ann create topic a")));
    }
}
