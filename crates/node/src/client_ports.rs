//! Serves all ports for clients through one [`Door`], so that they share its limits, its memory and its shutdown.

use std::sync::Arc;

use door::Door;
use door_kafka::{KafkaDoor, OwnHost, Port};
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use listener::SharedPort;
use listener_http::{ConnectionReuse, Handler, HttpService};
use tokio::net::TcpListener;

use crate::kafka::KafkaPorts;

pub(crate) struct ClientPorts {
    /// One for each address of `--http`. They serve HTTP, gRPC and Kafka.
    main: Vec<TcpListener>,
    handler: Arc<dyn Handler>,
    pub(crate) kafka: KafkaPorts,
    own_host: OwnHost,
}

impl ClientPorts {
    pub(crate) fn new(
        main: Vec<TcpListener>,
        handler: Arc<dyn Handler>,
        kafka: KafkaPorts,
        own_host: OwnHost,
    ) -> Self {
        Self {
            main,
            handler,
            kafka,
            own_host,
        }
    }

    /// Serves until `shutdown` completes. Then closes the ports, and waits for open requests.
    pub(crate) async fn serve(mut self, door: Door, shutdown: impl Future<Output = ()>) {
        let Some(last) = self.main.pop() else { return };
        let kafka = KafkaDoor::new(door.clone()).with_own_host(self.own_host);
        let http = HttpService::new(self.handler, ConnectionReuse::KeepAlive);
        let service = SharedPort::new(http, kafka.service(Port::Main));
        let (listener, shared) = (door.listener().clone(), Arc::clone(&service));
        let (main, extra) = (self.main, self.kafka.into_sockets());
        let until = async move {
            let main = main
                .iter()
                .map(|it| listener.accept(it, Arc::clone(&shared)).left_future());
            let extra = extra
                .iter()
                .map(|(port, it)| listener.accept(it, kafka.service(*port)).right_future());
            let others = Vec::from_iter(main.chain(extra));
            let has_others = !others.is_empty();
            tokio::select! {
                _ = join_all(others), if has_others => {}
                () = shutdown => {}
            }
        };
        door.serve(last, service, until).await;
    }
}
