//! Mutants in the state machine of work queues.

use super::Mutant;

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "last-attempt-drops-the-message",
        file: "machines/queue/src/queue/answer.rs",
        find: "self.fail(number, status.reason.clone());",
        replace: "self.close(number, false);",
        caught_by: &["Q1"],
        why: "a message without attempts is never delivered again, so it looks finished",
    },
    Mutant {
        name: "acks-are-not-stored",
        file: "machines/queue/src/queue/storage.rs",
        find: "changes.add_closed(numbers.clone());",
        replace: "",
        caught_by: &["Q2"],
        why: "a write lists the changed messages, and an acknowledged one is no longer among the open ones",
    },
    Mutant {
        name: "lease-frees-the-key",
        file: "machines/queue/src/open/index.rs",
        find: "MessageState::Leased => Some((key, Rank::Leased, number)),",
        replace: "MessageState::Leased => None,",
        caught_by: &["Q3"],
        why: "the messages of a key are still handed out in order, but no longer one at a time",
    },
    Mutant {
        name: "retry-delay-frees-the-key",
        file: "machines/queue/src/open/index.rs",
        find: "MessageState::Ready | MessageState::Blocked | MessageState::Waiting => { Some((key, Rank::Queued, number)) }",
        replace: "MessageState::Waiting => None, MessageState::Ready | MessageState::Blocked => Some((key, Rank::Queued, number)),",
        caught_by: &["Q4"],
        why: "no worker holds a message during its retry delay, so the next one of its key seems free to run",
    },
];
