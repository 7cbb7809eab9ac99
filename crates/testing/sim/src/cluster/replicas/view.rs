//! The catalog as one node knows it.

use std::sync::Arc;

use catalog::Catalog;
use parking_lot::Mutex;
use tokio::sync::watch;

/// What a node has applied. Clones are the same one.
#[derive(Debug, Clone)]
pub(super) struct View(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    newest: Mutex<Arc<Catalog>>,
    /// One channel for each that listens: one channel for several wakes them in random order.
    listeners: Mutex<Vec<watch::Sender<Arc<Catalog>>>>,
}

impl View {
    pub(super) fn new(catalog: Arc<Catalog>) -> Self {
        Self(Arc::new(Shared {
            newest: Mutex::new(catalog),
            listeners: Mutex::default(),
        }))
    }

    pub(super) fn catalog(&self) -> Arc<Catalog> {
        Arc::clone(&self.0.newest.lock())
    }

    pub(super) fn changes(&self) -> watch::Receiver<Arc<Catalog>> {
        let (sender, receiver) = watch::channel(self.catalog());
        self.0.listeners.lock().push(sender);
        receiver
    }

    /// The node hears of this catalog. An older one than it has says nothing new.
    pub(super) fn hear(&self, catalog: &Arc<Catalog>) {
        {
            let mut newest = self.0.newest.lock();
            if catalog.revision() <= newest.revision() {
                return;
            }
            *newest = Arc::clone(catalog);
        }
        let mut listeners = self.0.listeners.lock();
        listeners.retain(|listener| !listener.is_closed());
        listeners.iter().for_each(|listener| {
            listener.send_replace(Arc::clone(catalog));
        });
    }
}
