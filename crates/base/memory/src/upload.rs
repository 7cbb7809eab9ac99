//! Memory accounting for data that arrives incrementally. Only received bytes count, and slow uploads are evicted.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::Notify;

use crate::pool::{Pool, PoolFull, ReclaimSource, Reservation, SMALL_BYTES};

/// The reservation of an upload in progress. When the pool runs out, the owner is asked to abort the upload.
#[derive(Debug)]
pub struct UploadReservation {
    pool: Pool,
    tenure: Duration,
    memory: Reservation,
    /// The upload's registration with the pool, through which it can be evicted.
    ///
    /// An upload is registered once it exceeds `SMALL_BYTES`. A smaller one is registered only if it belongs to a user,
    /// holds some memory, and has to wait.
    entry: OnceLock<Entry>,
}

#[derive(Debug)]
struct Entry {
    number: u64,
    asked: Arc<EvictionSignal>,
}

#[derive(Debug, Default)]
struct EvictionSignal {
    bytes: AtomicUsize,
    is_evicted: AtomicBool,
    wake: Notify,
}

impl ReclaimSource for EvictionSignal {
    fn reclaim(&self) {
        self.is_evicted.store(true, Ordering::Release);
        self.wake.notify_one();
    }

    fn pending_bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }
}

impl Pool {
    /// Starts an upload, which cannot be evicted before `tenure` has passed.
    pub fn upload(&self, tenure: Duration) -> UploadReservation {
        UploadReservation {
            pool: self.clone(),
            tenure,
            memory: Reservation::default(),
            entry: OnceLock::new(),
        }
    }
}

impl UploadReservation {
    pub const fn bytes(&self) -> usize {
        self.memory.bytes()
    }

    /// Reserves `bytes` more bytes. Fails on timeout, or if the upload is evicted while it waits.
    pub async fn grow(&mut self, bytes: usize, timeout: Duration) -> Result<(), PoolFull> {
        let own = self.entry.get().map(|entry| entry.number);
        let more = match self.pool.take_now_sparing(bytes, own) {
            Some(more) => more,
            None => tokio::select! {
                more = self.pool.wait_for(bytes, own) => more,
                () = self.is_wanted() => return Err(PoolFull),
                () = tokio::time::sleep(timeout) => return Err(PoolFull),
            },
        };
        self.memory.add(more);
        if self.bytes() > SMALL_BYTES {
            self.enter();
        }
        self.publish_bytes();
        Ok(())
    }

    /// Waits until the pool evicts this upload. The caller must then abort it.
    pub async fn is_wanted(&self) {
        if self.bytes() > 0 && self.pool.has_user() {
            self.enter();
        }
        let Some(Entry { asked, .. }) = self.entry.get() else {
            return std::future::pending().await;
        };
        while !asked.is_evicted.load(Ordering::Acquire) {
            asked.wake.notified().await;
        }
    }

    /// Splits off the reservation of a completely received message. The remaining reservation starts a new `tenure`,
    /// during which it cannot be evicted.
    #[must_use]
    pub fn serve(&mut self, bytes: usize) -> Reservation {
        let served = self.memory.split(bytes);
        if self.bytes() == 0 {
            self.leave();
        } else if let Some(entry) = self.entry.get() {
            self.pool.renew(entry.number);
            self.publish_bytes();
        }
        served
    }

    #[must_use]
    pub fn finish(mut self) -> Reservation {
        std::mem::take(&mut self.memory)
    }

    fn enter(&self) {
        self.entry.get_or_init(|| {
            let asked = Arc::new(EvictionSignal::default());
            asked.bytes.store(self.bytes(), Ordering::Relaxed);
            let memory = Arc::clone(&asked) as Arc<dyn ReclaimSource>;
            let number = self.pool.enter(memory, self.tenure);
            Entry { number, asked }
        });
    }

    fn leave(&mut self) {
        if let Some(entry) = self.entry.take() {
            self.pool.leave(entry.number);
        }
    }

    fn publish_bytes(&self) {
        if let Some(Entry { asked, .. }) = self.entry.get() {
            asked.bytes.store(self.bytes(), Ordering::Relaxed);
        }
    }
}

impl Drop for UploadReservation {
    fn drop(&mut self) {
        self.leave();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    const PART: usize = 100_000;
    const TIMEOUT: Duration = Duration::from_secs(20);

    #[tokio::test(start_paused = true)]
    async fn only_as_many_uploads_as_needed_are_evicted_oldest_first() {
        let pool = Pool::new(3 * PART);
        let mut uploads = [(); 3].map(|()| pool.upload(Duration::ZERO));
        for upload in &mut uploads {
            upload.grow(PART, TIMEOUT).await.unwrap();
        }
        let mut wants = Box::pin(pool.take(PART));
        assert!(wants.as_mut().now_or_never().is_none());
        let [first, second, third] = uploads;
        assert!(first.is_wanted().now_or_never().is_some());
        assert!(second.is_wanted().now_or_never().is_none());
        drop(first);
        assert_eq!(wants.await.bytes(), PART);
        assert_eq!(second.finish().bytes(), PART);
        drop(third);
        assert_eq!((pool.bytes(), pool.holders()), (0, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_is_not_evicted_between_its_messages() {
        let pool = Pool::new(PART);
        let mut upload = pool.upload(Duration::ZERO);
        upload.grow(PART, TIMEOUT).await.unwrap();
        let _served = upload.serve(PART);
        assert!(pool.take_now(PART).is_none());
        assert!(upload.is_wanted().now_or_never().is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn an_upload_never_evicts_itself() {
        let pool = Pool::new(3 * PART);
        let others = pool.take_now(PART).unwrap();
        let mut upload = pool.upload(Duration::ZERO);
        upload.grow(2 * PART, TIMEOUT).await.unwrap();
        assert_eq!(
            upload.grow(PART, Duration::from_millis(20)).await,
            Err(PoolFull)
        );
        assert!(upload.is_wanted().now_or_never().is_none());
        drop(others);
        upload.grow(PART, TIMEOUT).await.unwrap();
        assert_eq!(upload.finish().bytes(), 3 * PART);
    }
}
