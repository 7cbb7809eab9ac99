//! Resolves the `host:port` addresses in the member list to socket addresses.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use sorted::{Order as _, SortedMap};
use tasks::ConcurrentStreamExt as _;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

use super::Request;
use crate::membership::{RegisteredMember, ResolvedMember};
use crate::names;

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval at which names are resolved again, to follow DNS changes.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);
/// The number of concurrent lookups, so that one slow name does not block the rest.
const LOOK_UPS_AT_ONCE: usize = 16;

type MemberList = Vec<RegisteredMember>;

/// Forwards each member list twice: immediately with cached addresses, and again after its host names have been
/// resolved. A name that no longer resolves keeps its last address.
pub(super) async fn run<F>(
    mut member_lists: watch::Receiver<MemberList>,
    to: mpsc::Sender<Request>,
    look_up: impl Fn(String) -> F + Sync,
) where
    F: Future<Output = Option<SocketAddr>> + Send,
{
    let mut found = SortedMap::new();
    loop {
        let member_list = member_lists.borrow_and_update().clone();
        found.retain(|known, _| member_list.iter().any(|node| node.address == *known));
        if !member_list.is_empty() && !forward(&member_list, &found, &to).await {
            return;
        }

        let names = names(&member_list);
        let next = if names.is_empty() {
            member_lists.changed().await
        } else {
            tokio::select! {
                () = look_up_all(names, &look_up, &mut found) => {
                    if !forward(&member_list, &found, &to).await {
                        return;
                    }
                    timeout(REFRESH_INTERVAL, member_lists.changed()).await.unwrap_or(Ok(()))
                }
                next = member_lists.changed() => next,
            }
        };
        if next.is_err() {
            return;
        }
    }
}

pub(super) async fn look_up(host: String) -> Option<SocketAddr> {
    let found = timeout(LOOKUP_TIMEOUT, names::look_up(&host)).await;
    let mut addresses = found.ok()?.ok()?;
    // Prefer IPv4: a name often has an IPv6 address that nothing listens on.
    addresses.order_by_key(SocketAddr::is_ipv6);
    addresses.first().copied()
}

async fn forward(
    member_list: &MemberList,
    found: &SortedMap<String, SocketAddr>,
    to: &mpsc::Sender<Request>,
) -> bool {
    let listed = |node: &RegisteredMember| ResolvedMember {
        id: node.id,
        address: node
            .address
            .parse()
            .ok()
            .or_else(|| found.get(&node.address).copied()),
        process: node.process,
    };
    let member_list = member_list.iter().map(listed).collect();
    to.send(Request::MemberList(member_list)).await.is_ok()
}

fn names(member_list: &MemberList) -> Vec<String> {
    let hosts = member_list.iter().map(|node| &node.address);
    let names = hosts.filter(|host| host.parse::<SocketAddr>().is_err());
    names.cloned().collect()
}

async fn look_up_all<F>(
    names: Vec<String>,
    look_up: &(impl Fn(String) -> F + Sync),
    found: &mut SortedMap<String, SocketAddr>,
) where
    F: Future<Output = Option<SocketAddr>> + Send,
{
    let mut answers = stream::iter(names)
        .map(async |name| (look_up(name.clone()).await, name))
        .run_unordered(LOOK_UPS_AT_ONCE);
    while let Some((address, name)) = answers.next().await {
        if let Some(address) = address {
            found.insert(name, address);
        }
    }
}

#[cfg(test)]
mod tests {
    use model::{BootId, Incarnation, NodeId};

    use super::*;

    type Requests = mpsc::Receiver<Request>;

    fn member_list(hosts: &[&str]) -> MemberList {
        let listed = |(id, host): (u16, &&str)| RegisteredMember {
            id: NodeId(id),
            address: (*host).to_owned(),
            process: (Incarnation(1), BootId::from_bytes([1; 16])),
        };
        (1..).zip(hosts).map(listed).collect()
    }

    /// Receives the next member list, and returns the last octet of each address.
    async fn next(asked: &mut Requests) -> Vec<Option<u8>> {
        let Some(Request::MemberList(listed)) = asked.recv().await else {
            panic!("no member list")
        };
        let last = |listed: ResolvedMember| match listed.address?.ip() {
            std::net::IpAddr::V4(ip) => Some(ip.octets()[3]),
            std::net::IpAddr::V6(_) => None,
        };
        listed.into_iter().map(last).collect()
    }

    async fn answer(host: String) -> Option<SocketAddr> {
        match host.as_str() {
            "quick:1" => Some(([10, 0, 0, 9], 1).into()),
            _ => {
                tokio::time::sleep(LOOKUP_TIMEOUT).await;
                None
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_lookup_does_not_block_other_names() {
        let (member_lists, receiver) =
            watch::channel(member_list(&["slow:1", "quick:1", "10.0.0.3:1"]));
        let (to, mut asked) = mpsc::channel(8);
        let task = tokio::spawn(run(receiver, to, answer));
        assert_eq!(next(&mut asked).await, [None, None, Some(3)]);
        // A node joins while the slow lookup is pending.
        tokio::time::sleep(LOOKUP_TIMEOUT / 2).await;
        member_lists.send_replace(member_list(&[
            "slow:1",
            "quick:1",
            "10.0.0.3:1",
            "10.0.0.4:1",
        ]));
        let expected = [None, Some(9), Some(3), Some(4)];
        assert_eq!(next(&mut asked).await, expected);
        assert_eq!(next(&mut asked).await, expected, "it was not found");
        assert_eq!(next(&mut asked).await, expected, "it is sought again");
        drop(member_lists);
        while asked.recv().await.is_some() {}
        task.await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_name_keeps_its_last_resolved_address() {
        let (_member_lists, receiver) = watch::channel(member_list(&["name:1"]));
        let (to, mut asked) = mpsc::channel(8);
        let asked_before = std::sync::atomic::AtomicBool::new(false);
        let once = move |_| {
            let again = asked_before.swap(true, std::sync::atomic::Ordering::Relaxed);
            std::future::ready((!again).then_some(([10, 0, 0, 1], 1).into()))
        };
        let task = tokio::spawn(run(receiver, to, once));
        assert_eq!(next(&mut asked).await, [None]);
        for _ in 0..4 {
            assert_eq!(next(&mut asked).await, [Some(1)]);
        }
        task.abort();
    }
}
