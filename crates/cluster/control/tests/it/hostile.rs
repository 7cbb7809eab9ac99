//! Malformed and forged requests.

use bytes::Bytes;
use catalog::RaftId;
use control::testing::MemoryDisk;
use control::{JoinFailure, JoinSettings, JoiningNode};

use crate::helpers::topic;
use crate::world::World;

/// Encodes an empty append (kind 1), a vote request (2) or a pre-vote request (3).
pub(crate) fn speak(kind: u8, term: u64, node: u64) -> Bytes {
    let mut bytes = vec![kind];
    bytes.extend(term.to_be_bytes());
    bytes.extend(node.to_be_bytes());
    // An append has a committed vote, no previous entry, no commit index and no entries. A vote request has an empty
    // log.
    bytes.extend(if kind == 1 {
        &[1, 0, 0, 0, 0, 0, 0][..]
    } else {
        &[0, 0, 0]
    });
    bytes.into()
}

#[tokio::test(start_paused = true)]
async fn invalid_requests_are_rejected_without_effect() {
    let world = World::of(3).await;
    let before = world.control(2).status();
    let far = before.term + (1 << 33);
    let cases = [
        ("a term far ahead", 3, speak(2, far, 3)),
        ("a term far ahead", 3, speak(3, far, 3)),
        ("a leader far ahead", 3, speak(1, far, 3)),
        ("in the name of another", 3, speak(2, before.term + 1, 1)),
        ("in the name of another", 3, speak(1, before.term + 1, 1)),
        ("nothing", 3, Bytes::new()),
        ("an unknown kind", 3, Bytes::from_static(&[77])),
        ("a cut one", 3, speak(2, 1, 3).slice(..9)),
        ("a command that is none", 3, Bytes::from(vec![6; 40])),
    ];
    let boot = world.control(3).boot();
    for (what, from, request) in cases {
        let answer = world.control(2).handle(RaftId(from), boot, request).await;
        assert_eq!(answer.first(), Some(&0), "{what}");
    }
    let after = world.control(2).status();
    assert_eq!(
        (after.term, after.controller),
        (before.term, before.controller)
    );
    world.commit(2, topic(1)).await;
}

#[tokio::test(start_paused = true)]
async fn a_process_registers_only_itself_and_only_with_its_certified_id() {
    let mut world = World::of(1).await;
    world.start(2).await.unwrap();
    world.until_equal().await;
    let outsider = world.open(3, MemoryDisk::new().open()).await;
    let other = world.open(4, MemoryDisk::new().open()).await;
    let wanted = world.introduction(3);
    let any = JoinSettings {
        id: None,
        ..wanted.clone()
    };
    let cases = [
        (&other, true, &wanted, "only itself"),
        (&outsider, false, &wanted, "not that of node 3"),
        (&outsider, false, &any, "--any"),
    ];
    for (who, is_named, introduction, words) in cases {
        let registration = outsider.registration(introduction).await.unwrap();
        let claim = &who.claim();
        let newcomer = JoiningNode { claim, is_named };
        let joined = world.control(1).handle_join(&newcomer, registration).await;
        match joined {
            Err(JoinFailure::Never(why)) => assert!(why.contains(words), "{why}"),
            other => panic!("{other:?}"),
        }
    }
    // A node that is not a member cannot admit others.
    let registration = outsider.registration(&wanted).await.unwrap();
    let claim = &outsider.claim();
    let is_named = true;
    let newcomer = JoiningNode { claim, is_named };
    let joined = other.handle_join(&newcomer, registration.clone()).await;
    assert!(matches!(joined, Err(JoinFailure::NotNow(_))), "{joined:?}");
    let joined = world.control(2).handle_join(&newcomer, registration).await;
    assert!(matches!(joined, Ok(Ok(_))), "{joined:?}");
}

#[tokio::test(start_paused = true)]
async fn a_malformed_command_is_not_appended() {
    let world = World::of(3).await;
    let leader = world.leader().unwrap();
    let last = world.control(leader).status().last;
    let mut propose = vec![6; 17];
    propose.extend([0, 0, 0, 3, 0xFF, 0xFF, 0xFF]);
    let answer = world
        .control(leader)
        .handle(RaftId(2), world.control(2).boot(), propose.into())
        .await;
    assert_eq!(answer.first(), Some(&0));
    assert_eq!(world.control(leader).status().last, last);
}
