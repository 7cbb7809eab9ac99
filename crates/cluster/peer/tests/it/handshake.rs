//! Successful and rejected handshakes.

use std::time::Duration;

use catalog::Refusal;
use model::{BootId, ClusterId, NodeId};
use peer::protocol::{Message, NEWEST_VERSION, VERSION};
use peer::{
    AdmissionPolicy, CallError, DeliveryState, PeerSecurity, RejectingSide, RejectionCode, Release,
    Service, StartError, Target,
};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};

use crate::node::{Node, TIMEOUT, assert_rejected, claim, cluster_keys, fast_forward, unjoined};
use crate::raw;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unexpected_node_gets_no_request() {
    let [one, two] = Node::pair().await;
    // First without an open connection to the node, then with one.
    for dial_anybody_first in [false, true] {
        if dial_anybody_first {
            let anybody = Target::anybody(&two.address);
            assert_eq!(one.peers.who(&anybody, TIMEOUT).await.unwrap(), claim(2));
        }
        let target = Target::node(NodeId(3), &two.address);
        let answer = one
            .peers
            .call(&target, Service::Control, "x".into(), TIMEOUT);
        assert_rejected(answer.await, RejectionCode::OtherNode, RejectingSide::Us);
    }
    assert_eq!(one.ask(&two, "hello").await.unwrap(), "hello");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn either_side_reports_why_a_peer_is_not_admitted() {
    let cases = [
        (
            Refusal::OtherCluster {
                theirs: ClusterId::from_bytes([1; 16]),
                ours: ClusterId::from_bytes([2; 16]),
            },
            RejectionCode::OtherCluster,
        ),
        (Refusal::OldCopy(NodeId(1)), RejectionCode::OldCopy),
        (Refusal::Removed(NodeId(1)), RejectionCode::Removed),
        (
            Refusal::IdTaken(NodeId(1), "elsewhere:1".into()),
            RejectionCode::NotAdmitted,
        ),
    ];
    for (refusal, code) in cases {
        let [one, two] = Node::pair().await;
        let text = refusal.to_string();
        two.identity.admit_only(move |_| Err(refusal.clone()));
        let rejection = assert_rejected(one.ask(&two, "x").await, code, RejectingSide::Them);
        assert_eq!(rejection.reason, text);
        assert_rejected(two.ask(&one, "x").await, code, RejectingSide::Us);
        assert_eq!(two.service.running(), 0);
    }
}

/// A node exits when it learns that it was removed, so it must trust that refusal only from an authenticated peer.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_notice_from_an_unauthenticated_peer_is_not_trusted() {
    let one = Node::plain(1).await;
    let (listener, target) = raw::listen().await;
    let refuse = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        raw::read_message(&mut stream).await;
        let refusal = Message::Refusal {
            code: RejectionCode::Removed,
            reason: "you were removed".to_owned(),
        };
        raw::write(&mut stream, &refusal.encode()).await;
        raw::read_to_end(&mut stream).await;
    };
    let asking = one.peers.who(&target, TIMEOUT);
    let (refused, _) = tokio::join!(asking, refuse);
    let Err(CallError::Refused(why)) = refused else {
        panic!("{refused:?}");
    };
    assert_eq!(why.code, RejectionCode::NotAdmitted);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_of_different_clusters_reject_each_other_even_with_empty_catalogs() {
    let elsewhere = catalog::PeerIdentity {
        cluster: Some(ClusterId::from_bytes([0xC2; 16])),
        ..claim(2)
    };
    let one = Node::plain(1).await;
    let two = Node::start(elsewhere, PeerSecurity::loopback()).await;
    let answer = one.ask(&two, "x").await;
    assert_rejected(answer, RejectionCode::OtherCluster, RejectingSide::Us);
    let hello = Message::Hello(raw::hello(two.identity.claim()));
    let (_, refusal) = raw::handshake(&one.address, &hello.encode()).await;
    let Message::Refusal { code, reason } = refusal else {
        panic!("not refused: {refusal:?}")
    };
    assert_eq!(code, RejectionCode::OtherCluster);
    assert!(reason.contains("belongs to cluster"), "{reason}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_newest_boot_is_admitted_and_the_previous_one_is_disconnected() {
    let two = Node::plain(2).await;
    let old = Node::plain(1).await;
    assert_eq!(old.ask(&two, "hello").await.unwrap(), "hello");
    let newest = BootId::from_bytes([0xBB; 16]);
    two.identity.admit_only(move |claim| {
        if claim.boot == newest {
            Ok(())
        } else {
            Err(Refusal::OldCopy(NodeId(1)))
        }
    });
    let new_claim = catalog::PeerIdentity {
        boot: newest,
        ..claim(1)
    };
    let new = Node::start(new_claim, PeerSecurity::loopback()).await;
    assert_eq!(new.ask(&two, "hello").await.unwrap(), "hello");
    let error = old.ask(&two, "hello").await.unwrap_err();
    assert_eq!(error.delivery(), DeliveryState::NotSent, "{error}");
    assert_rejected(
        old.ask(&two, "x").await,
        RejectionCode::OldCopy,
        RejectingSide::Them,
    );
    assert_eq!(new.ask(&two, "again").await.unwrap(), "again");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_process_without_an_id_may_only_discover_join_and_ping() {
    let two = Node::plain(2).await;
    let fresh = Node::start(unjoined(), PeerSecurity::loopback()).await;
    for service in Service::ALL {
        let answer = fresh.call(&two, service, "x").await;
        if service.is_open_before_join() {
            assert_eq!(answer.unwrap(), "x", "{service:?}");
        } else {
            assert!(matches!(answer, Err(CallError::NotTaken(_))), "{service:?}");
        }
    }
    // Once the process has an id, its next call presents it.
    fresh.identity.become_known_as(claim(7));
    assert_eq!(fresh.ask(&two, "whoami").await.unwrap(), "Some(7)");
    assert_eq!(two.ask(&fresh, "x").await.unwrap(), "x");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_keys_must_agree() {
    let keyed = |keys: &[u8]| match keys {
        [] => PeerSecurity::loopback(),
        _ => PeerSecurity::loopback().with_keys(cluster_keys(keys)),
    };
    let cases: [(&str, &[u8], &[u8], bool); 7] = [
        ("the same", &[1], &[1], true),
        ("another", &[1], &[2], false),
        ("in exchange", &[2, 1], &[1, 2], true),
        ("one ahead", &[1, 2], &[1], true),
        ("too far ahead", &[2, 1], &[1], false),
        ("only the dialler", &[1], &[], false),
        ("only the other", &[], &[1], false),
    ];
    for (what, ours, theirs, agree) in cases {
        let one = Node::start(claim(1), keyed(ours)).await;
        let two = Node::start(claim(2), keyed(theirs)).await;
        match one.ask(&two, "x").await {
            Ok(_) => assert!(agree, "{what}"),
            Err(CallError::Refused(rejection)) => {
                assert!(
                    !agree && rejection.code == RejectionCode::Key,
                    "{what}: {rejection}"
                );
            }
            Err(error) => panic!("{what}: {error}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn incompatible_versions_are_rejected_with_a_reason() {
    let two = Node::plain(2).await;
    let mut hello = raw::hello(claim(1));
    hello.newest = VERSION + 8;
    hello.oldest = VERSION + 1;
    let mut stream = TcpStream::connect(&two.address).await.unwrap();
    raw::write(&mut stream, &Message::Hello(hello).encode()).await;
    let Message::Refusal { code, reason } = raw::read_message(&mut stream).await else {
        panic!("should be refused")
    };
    assert_eq!(code, RejectionCode::Version);
    assert!(reason.contains("versions 2 to 9"), "{reason}");
    assert!(raw::read_to_end(&mut stream).await.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_release_before_the_oldest_peer_is_refused_with_the_way_to_upgrade() {
    let two = Node::plain(2).await;
    let previous = Release {
        version: "0.2.0".to_owned(),
        commands: catalog::OLDEST_PEER_VERSION - 1,
    };
    for (newest, release) in [(VERSION, None), (NEWEST_VERSION, Some(previous))] {
        let mut hello = raw::hello(claim(1));
        hello.newest = newest;
        hello.release = release;
        let (_, verdict) = raw::handshake(&two.address, &Message::Hello(hello).encode()).await;
        let Message::Refusal { code, reason } = verdict else {
            panic!("{verdict:?}")
        };
        assert_eq!(code, RejectionCode::Version);
        assert!(reason.starts_with("node 1 runs a release before 0.3.0; upgrade"));
        assert!(reason.ends_with("start this release on each"), "{reason}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_compatible_newer_version_may_append_fields() {
    let two = Node::plain(2).await;
    let mut hello = raw::hello(claim(1));
    hello.newest = NEWEST_VERSION + 1;
    let mut bytes = Message::Hello(hello).encode().to_vec();
    bytes.extend_from_slice(b"what we do not know");
    bytes[10] += 19;
    let (_, verdict) = raw::handshake(&two.address, &bytes).await;
    assert_eq!(verdict, Message::Welcome { version: VERSION });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plaintext_is_limited_to_loopback_by_default() {
    let listener = || TcpListener::bind("0.0.0.0:0");
    let cautious = Node::plain(1).await;
    let refused = cautious
        .peers
        .serve(listener().await.unwrap(), cautious.service.clone());
    assert!(matches!(refused, Err(StartError::PlainBeyondLoopback(_))));
    let bold = Node::start(claim(2), PeerSecurity::plain_anywhere()).await;
    let allowed = bold
        .peers
        .serve(listener().await.unwrap(), bold.service.clone());
    assert!(allowed.is_ok());
}

#[tokio::test]
async fn a_silent_or_slow_handshake_times_out() {
    let two = Node::plain(2).await;
    let mut silent = TcpStream::connect(&two.address).await.unwrap();
    let mut slow = TcpStream::connect(&two.address).await.unwrap();
    let hello = Message::Hello(raw::hello(claim(1))).encode();
    let dribble = async {
        for byte in hello.iter() {
            if slow.write_all(&[*byte]).await.is_err() {
                return;
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    };
    let both = async { tokio::join!(raw::read_to_end(&mut silent), dribble) };
    let (rest, ()) = fast_forward(both).await;
    assert!(rest.is_empty());
    assert!(raw::read_to_end(&mut slow).await.is_empty());
    let one = Node::plain(1).await;
    assert_eq!(one.ask(&two, "still there").await.unwrap(), "still there");
    two.until_running(0).await;
}
