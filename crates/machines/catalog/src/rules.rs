//! The stored ACL rules, and their limits.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use model::limits::ACLS_MAX;

use crate::apply::check_count;
use crate::{
    AclEntry, Catalog, Effect, ExceededLimit, Operation, Refusal, Resource, Set, VERSION_OF_IMPORTS,
};

/// The limit on rules for MQTT names. From [`VERSION_OF_IMPORTS`] on, they do not count towards [`ACLS_MAX`].
pub const MQTT_ACLS_MAX: usize = 256_000;
/// The maximum total size of the rules. It keeps a snapshot below the snapshot size limit.
const RULE_BYTES_MAX: usize = 24 << 20;

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct RuleSet {
    pub(crate) entries: Set<AclEntry>,
    /// The number of rules for MQTT names.
    mqtt: usize,
    bytes: usize,
}

impl Catalog {
    /// Returns the rules, sorted by principal.
    pub fn acls(&self) -> impl Iterator<Item = &AclEntry> {
        self.acls.entries.iter()
    }

    pub fn has_rule(&self, rule: &AclEntry) -> bool {
        self.acls.entries.contains(rule)
    }

    pub fn rule_count(&self) -> usize {
        self.acls.entries.size()
    }

    /// Returns the number of rules for MQTT names.
    pub const fn mqtt_rule_count(&self) -> usize {
        self.acls.mqtt
    }

    pub fn rules_of<'a>(&'a self, principal: &'a str) -> impl Iterator<Item = &'a AclEntry> {
        let rules = self.rules_with_prefix(principal);
        rules.take_while(move |rule| rule.principal == principal)
    }

    /// Returns the rules whose principals begin with `prefix`.
    pub fn rules_with_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a AclEntry> {
        let lowest = AclEntry {
            principal: prefix.into(),
            operation: Operation::Read,
            resource: Resource::Cluster,
            effect: Effect::Allow,
        };
        let rules = self.acls.entries.range(lowest..);
        rules.take_while(move |rule| rule.principal.starts_with(prefix))
    }

    /// Checks that a new rule fits.
    pub(crate) fn check_room_for(&self, rule: &AclEntry) -> Result<(), Refusal> {
        if self.version < VERSION_OF_IMPORTS {
            return check_count("rules", self.rule_count(), ACLS_MAX);
        }
        if is_mqtt(rule) {
            check_count("rules for MQTT names", self.acls.mqtt, MQTT_ACLS_MAX)
        } else {
            check_count("rules", self.rule_count() - self.acls.mqtt, ACLS_MAX)
        }?;
        if self.acls.bytes + size(rule) <= RULE_BYTES_MAX {
            Ok(())
        } else {
            Err(Refusal::Limit(ExceededLimit::Other(format!(
                "the rules of a cluster have at most {RULE_BYTES_MAX} bytes of names; replace similar rules by one with {{user}}"
            ))))
        }
    }
}

impl RuleSet {
    /// Adds a rule, which must be new.
    pub(crate) fn insert(&mut self, rule: AclEntry) {
        self.mqtt += usize::from(is_mqtt(&rule));
        self.bytes += size(&rule);
        self.entries.insert_mut(rule);
    }

    /// Removes rules, which must be present.
    pub(crate) fn remove(&mut self, rules: Vec<AclEntry>) {
        for rule in rules {
            self.mqtt -= usize::from(is_mqtt(&rule));
            self.bytes -= size(&rule);
            self.entries.remove_mut(&rule);
        }
    }
}

impl FromIterator<AclEntry> for RuleSet {
    fn from_iter<I: IntoIterator<Item = AclEntry>>(rules: I) -> Self {
        let mut set = Self::default();
        rules.into_iter().for_each(|rule| set.insert(rule));
        set
    }
}

const fn is_mqtt(rule: &AclEntry) -> bool {
    matches!(rule.resource, Resource::Mqtt(_))
}

fn size(rule: &AclEntry) -> usize {
    let name: Option<&String> = match &rule.resource {
        Resource::Cluster => None,
        Resource::Topic(name)
        | Resource::Group(name)
        | Resource::TransactionalId(name)
        | Resource::Mqtt(name) => Some(name),
    };
    rule.principal.len() + name.map_or(0, String::len)
}
