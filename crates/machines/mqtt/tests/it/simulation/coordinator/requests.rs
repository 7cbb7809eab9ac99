//! The nodes' requests, over a network that delays and repeats them.

use mqtt::coordinator::{CallId, Input, Reply, Request, digest};
use mqtt::{ConnectionId, NodeRun};

use super::World;

const RETRY_TIMEOUT: u64 = 250;
const DELAY_MAX: u64 = 2000;

impl World {
    /// Repeats a request until it has a reply, or until its connection is gone.
    pub(in crate::simulation) fn call(
        &mut self,
        from: ConnectionId,
        request: Request,
        then: impl FnOnce(&mut Self, Reply) + 'static,
    ) {
        self.call_in(None, from, request, |world, reply| {
            then(world, reply.unwrap());
        });
    }

    /// Like [`Self::call`]. If an `epoch` is given, the request is only sent in it, and has no reply after its end.
    pub(in crate::simulation) fn call_in(
        &mut self,
        epoch: Option<u64>,
        from: ConnectionId,
        request: Request,
        then: impl FnOnce(&mut Self, Option<Reply>) + 'static,
    ) {
        let call = self.register(request, move |world, reply| {
            if world.connections.contains_key(&from.number) {
                then(world, reply);
            }
        });
        self.retry(epoch, from, call);
    }

    pub(in crate::simulation) fn send_heartbeats(&mut self, node: usize) {
        let owner = self.nodes[node].owner;
        let digest = digest(self.connections_of(owner).into_iter());
        let call = self.register(Request::Heartbeat { owner, digest }, move |world, reply| {
            if reply != Some(Reply::Verdict(true)) && world.is_running(owner) {
                world.reconcile(owner);
            }
        });
        self.transmit(owner, call);
        self.on_node(node, 3000, move |world| world.send_heartbeats(node));
    }

    fn reconcile(&mut self, owner: NodeRun) {
        let open = self.connections_of(owner);
        let below = self.last_connection + 1;
        let established =
            Vec::from_iter(open.iter().copied().filter(|it| self.is_established(*it)));
        let call = self.register(
            Request::Reconcile { owner, below, open },
            move |world, reply| {
                let Some(Reply::Unknown(unknown)) = reply else {
                    panic!("{reply:?} answers a reconciliation");
                };
                let outdated = established.into_iter().filter(|it| unknown.contains(it));
                outdated.for_each(|it| world.close(it, false));
            },
        );
        self.transmit(owner, call);
    }

    fn register(
        &mut self,
        request: Request,
        then: impl FnOnce(&mut Self, Option<Reply>) + 'static,
    ) -> usize {
        if let Request::Disconnect {
            connection,
            disconnection,
            ..
        } = &request
        {
            self.cluster.history(*connection).has_asked_to_discard |= disconnection.discards_will;
        }
        self.cluster.calls.push((request, Some(Box::new(then))));
        self.cluster.calls.len() - 1
    }

    fn retry(&mut self, epoch: Option<u64>, from: ConnectionId, call: usize) {
        if epoch.is_some_and(|it| it != self.cluster.epoch) {
            return self.cluster.calls[call].1.take().unwrap()(self, None);
        }
        self.transmit(from.owner, call);
        self.at(self.now + RETRY_TIMEOUT, move |world| {
            if world.cluster.calls[call].1.is_some() && world.connections.contains_key(&from.number)
            {
                world.retry(epoch, from, call);
            }
        });
    }

    fn transmit(&mut self, from: NodeRun, call: usize) {
        let epoch = self.cluster.epoch;
        for is_repeat in [false, true] {
            if is_repeat && !self.fault(10) {
                break;
            }
            let delay_max = if is_repeat || self.fault(3) {
                DELAY_MAX
            } else {
                10
            };
            self.within(delay_max, move |world| {
                if world.cluster.epoch == epoch && (world.is_running(from) || world.rng.chance(30))
                {
                    let (request, on_reply) = &world.cluster.calls[call];
                    let request = request.clone();
                    let is_late = on_reply.is_none();
                    world.note("late request", is_late);
                    world.step(Input::Request(CallId(call as u64), request));
                }
            });
        }
    }
}
