//! A node's local, possibly stale, catalog.

use std::sync::Arc;

use catalog::Catalog;
use parking_lot::Mutex;
use tokio::sync::watch;

/// The catalog that a node has applied. Clones share state.
#[derive(Debug, Clone)]
pub struct View(Arc<ViewInner>);

#[derive(Debug)]
struct ViewInner {
    newest: Mutex<Arc<Catalog>>,
    /// One channel per listener, because a shared `watch` channel wakes its receivers in nondeterministic order.
    listeners: Mutex<Vec<watch::Sender<Arc<Catalog>>>>,
}

impl View {
    pub fn new(catalog: Arc<Catalog>) -> Self {
        Self(Arc::new(ViewInner {
            newest: Mutex::new(catalog),
            listeners: Mutex::default(),
        }))
    }

    pub fn catalog(&self) -> Arc<Catalog> {
        Arc::clone(&self.0.newest.lock())
    }

    pub fn changes(&self) -> watch::Receiver<Arc<Catalog>> {
        let (sender, receiver) = watch::channel(self.catalog());
        self.0.listeners.lock().push(sender);
        receiver
    }

    pub fn install(&self, catalog: &Arc<Catalog>) {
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
