//! The mistakes planted in how changes are authorized.

use super::Mutant;

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "a-fresh-catalog-replaces-the-guard",
        file: "broker/src/access/permit.rs",
        find: "!self.enable_guards(&catalog, &command).await",
        replace: "true",
        caught_by: &["A1"],
        why: "the right was checked a moment ago, against the newest catalog",
    },
    Mutant {
        name: "a-guard-leaves-out-the-rules",
        file: "broker/src/access/permit.rs",
        find: "Basis::AccountAndRules(user.to_owned())",
        replace: "Basis::Account(user.to_owned())",
        caught_by: &["A1"],
        why: "rights end when a user is deleted or its token is revoked",
    },
];
