//! What comes in piece by piece: only what has come is counted, and slow ones give way.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::Notify;

use crate::pool::{Full, GiveBack, Hold, Pool, SMALL_BYTES};

/// Something that is being received. When others need the memory, its owner is asked to give up.
#[derive(Debug)]
pub struct Upload {
    pool: Pool,
    tenure: Duration,
    memory: Hold,
    /// Its entry among the pool's holders. Nobody asks for the memory of a small one.
    entry: Option<Entry>,
}

#[derive(Debug)]
struct Entry {
    number: u64,
    asked: Arc<Asked>,
}

#[derive(Debug, Default)]
struct Asked {
    bytes: AtomicUsize,
    is_asked: AtomicBool,
    wake: Notify,
}

impl GiveBack for Asked {
    fn give_back(&self) {
        self.is_asked.store(true, Ordering::Release);
        self.wake.notify_one();
    }

    fn coming(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }
}

impl Pool {
    /// Begins to receive something, which may take `tenure` at least.
    #[must_use]
    pub fn upload(&self, tenure: Duration) -> Upload {
        Upload {
            pool: self.clone(),
            tenure,
            memory: Hold::default(),
            entry: None,
        }
    }
}

impl Upload {
    /// How many bytes it counts.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.memory.bytes()
    }

    /// Waits for memory for more bytes.
    ///
    /// # Errors
    /// When there was none in time, or others needed what it has.
    pub async fn grow(&mut self, bytes: usize, patience: Duration) -> Result<(), Full> {
        let own = self.entry.as_ref().map(|entry| entry.number);
        let more = match self.pool.take_now_besides(bytes, own) {
            Some(more) => more,
            None => tokio::select! {
                more = self.pool.take_besides(bytes, own) => more,
                () = self.is_wanted() => return Err(Full),
                () = tokio::time::sleep(patience) => return Err(Full),
            },
        };
        self.memory.add(more);
        if self.entry.is_none() && self.bytes() > SMALL_BYTES {
            let asked = Arc::new(Asked::default());
            let number = self
                .pool
                .enter(Arc::clone(&asked) as Arc<dyn GiveBack>, self.tenure);
            self.entry = Some(Entry { number, asked });
        }
        self.tell_bytes();
        Ok(())
    }

    /// Returns once others need its memory: then it is to be given up.
    pub async fn is_wanted(&self) {
        let Some(Entry { asked, .. }) = &self.entry else {
            return std::future::pending().await;
        };
        while !asked.is_asked.load(Ordering::Acquire) {
            asked.wake.notified().await;
        }
    }

    /// Takes out the memory of a part that has come whole. The rest counts as a new upload.
    #[must_use]
    pub fn serve(&mut self, bytes: usize) -> Hold {
        let served = self.memory.split(bytes);
        if let Some(entry) = &self.entry {
            self.pool.renew(entry.number);
            self.tell_bytes();
        }
        served
    }

    /// All has come; what it holds stays counted.
    #[must_use]
    pub fn finish(mut self) -> Hold {
        std::mem::take(&mut self.memory)
    }

    fn tell_bytes(&self) {
        if let Some(Entry { asked, .. }) = &self.entry {
            asked.bytes.store(self.bytes(), Ordering::Relaxed);
        }
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        if let Some(entry) = &self.entry {
            self.pool.leave(entry.number);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    const PART: usize = 100_000;
    const PATIENCE: Duration = Duration::from_secs(20);

    #[tokio::test]
    async fn the_oldest_gives_way_and_only_as_many_as_needed() {
        let pool = Pool::new(3 * PART);
        let mut uploads = [(); 3].map(|()| pool.upload(Duration::ZERO));
        for upload in &mut uploads {
            upload.grow(PART, PATIENCE).await.unwrap();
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

    #[tokio::test]
    async fn nobody_gives_way_to_himself() {
        let pool = Pool::new(3 * PART);
        let others = pool.take_now(PART).unwrap();
        let mut upload = pool.upload(Duration::ZERO);
        upload.grow(2 * PART, PATIENCE).await.unwrap();
        assert_eq!(
            upload.grow(PART, Duration::from_millis(20)).await,
            Err(Full)
        );
        assert!(upload.is_wanted().now_or_never().is_none());
        drop(others);
        upload.grow(PART, PATIENCE).await.unwrap();
        assert_eq!(upload.finish().bytes(), 3 * PART);
    }
}
