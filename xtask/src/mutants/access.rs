//! Mutants in the authorization of changes.

use super::Mutant;

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "a-fresh-catalog-replaces-the-guard",
        file: "broker/broker-access/src/permit.rs",
        find: "!self.enable_guards(&catalog, &command).await",
        replace: "true",
        caught_by: &["A1"],
        why: "the right was checked against the newest catalog, but is revoked before the command commits",
    },
    Mutant {
        name: "a-guard-leaves-out-the-rules",
        file: "broker/broker-access/src/permit.rs",
        find: "AuthorizationBasis::AccountAndRules(user.to_owned())",
        replace: "AuthorizationBasis::Account(user.to_owned())",
        caught_by: &["A1"],
        why: "only deleting a user or revoking a token is taken to end a right",
    },
];
