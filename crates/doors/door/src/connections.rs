//! Exposes the listener's connections to the broker. The broker lists them, also for other nodes, and closes the connections of
//! deleted users.

use std::cmp::Reverse;

use broker::{ClientConnection, ClientConnections};
use listener::Listener;
use sorted::{Order as _, SortedSet};

#[derive(Debug)]
pub struct ListenerConnections(pub Listener);

impl ClientConnections for ListenerConnections {
    fn count(&self) -> u64 {
        self.0.connections()
    }

    fn busiest(&self, max: usize) -> Vec<ClientConnection> {
        let mut all = self.0.activities();
        all.order_by_cached_key(|it| Reverse(it.bytes().0 + it.bytes().1));
        let described = all.iter().take(max).map(|it| {
            let sender = it.sender();
            let (bytes_received, bytes_sent) = it.bytes();
            ClientConnection {
                client: std::net::SocketAddr::new(it.client.ip().to_canonical(), it.client.port())
                    .to_string(),
                protocol: sender.protocol.to_owned(),
                user: sender.user.map(String::from),
                agent: sender.agent.map(String::from),
                is_encrypted: it.is_encrypted,
                age: it.opened.elapsed(),
                bytes_received,
                bytes_sent,
            }
        });
        described.collect()
    }

    fn close_users(&self, users: &SortedSet<String>) {
        for activity in self.0.activities() {
            if activity
                .tenant()
                .name()
                .is_some_and(|it| users.contains(it))
            {
                activity.dismiss();
            }
        }
    }
}
