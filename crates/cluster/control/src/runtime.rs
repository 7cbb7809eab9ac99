//! openraft's async runtime: tokio with seeded randomness, a scalable clock, and tasks that can be aborted together.
//!
//! All of a node's Raft tasks run in one [`RuntimeScope`]. Its random numbers depend only on its seed, so a simulator can
//! replay a run, and ending the scope simulates a crash.

mod instant;
pub(crate) mod watch;

use std::convert::Infallible;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use model::Rng;
use openraft::{AsyncRuntime, OptionalSend};
use openraft_rt_tokio::TokioRuntime;
use parking_lot::Mutex;
use rand_core::TryRng;
use tokio::runtime::{Builder, Handle, RuntimeFlavor};
use tokio::task::{AbortHandle, JoinHandle};

use self::instant::Instant;
use crate::time_scale::TimeScale;

tokio::task_local! {
    static SCOPE: RuntimeScope;
}

thread_local! {
    static OUTSIDE: RuntimeScope = RuntimeScope::new(0x5EED);
}

/// The random source, time scale and task set of one node.
#[derive(Debug, Clone)]
pub(crate) struct RuntimeScope(Arc<ScopeState>);

#[derive(Debug)]
struct ScopeState {
    rng: Mutex<Rng>,
    /// A [`TimeScale`], packed into an integer.
    time_scale: AtomicU64,
    tasks: Mutex<Tasks>,
    #[cfg(any(test, feature = "testing"))]
    pause: crate::testing::PauseSwitch,
}

#[derive(Debug, Default)]
struct Tasks {
    ended: bool,
    handles: Vec<AbortHandle>,
    /// The length of `handles` at which finished tasks are pruned.
    sweep_at: usize,
}

impl RuntimeScope {
    pub(crate) fn new(seed: u64) -> Self {
        Self(Arc::new(ScopeState {
            rng: Mutex::new(Rng::new(seed)),
            time_scale: AtomicU64::new(TimeScale::LAN.to_bits()),
            tasks: Mutex::default(),
            #[cfg(any(test, feature = "testing"))]
            pause: crate::testing::PauseSwitch::default(),
        }))
    }

    /// Runs `future` in this scope, so that the tasks that openraft spawns from it belong to the scope too.
    pub(crate) async fn run<F: Future>(&self, future: F) -> F::Output {
        SCOPE.scope(self.clone(), future).await
    }

    pub(crate) fn spawn<F>(&self, future: F) -> JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        self.spawn_boxed(Box::pin(future))
    }

    /// Spawns a boxed future. tokio's task code is compiled once for each type of future. With boxing, it is compiled
    /// only once for each output type.
    fn spawn_boxed<T: Send + 'static>(&self, future: BoxFuture<'static, T>) -> JoinHandle<T> {
        let future = SCOPE.scope(self.clone(), future);
        #[cfg(any(test, feature = "testing"))]
        let future = self.pause().hold(future);
        let task = tokio::spawn(future.boxed());
        self.remember(task.abort_handle());
        task
    }

    /// Aborts all tasks of the scope, including any that are spawned later.
    pub(crate) fn end(&self) {
        let mut tasks = self.0.tasks.lock();
        tasks.ended = true;
        tasks.handles.drain(..).for_each(|task| task.abort());
    }

    pub(crate) fn time_scale(&self) -> TimeScale {
        TimeScale::from_bits(self.0.time_scale.load(Ordering::Relaxed))
    }

    pub(crate) fn set_time_scale(&self, time_scale: TimeScale) -> TimeScale {
        TimeScale::from_bits(
            self.0
                .time_scale
                .swap(time_scale.to_bits(), Ordering::Relaxed),
        )
    }

    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn pause(&self) -> crate::testing::PauseSwitch {
        self.0.pause.clone()
    }

    fn remember(&self, task: AbortHandle) {
        let mut tasks = self.0.tasks.lock();
        if tasks.ended {
            task.abort();
            return;
        }
        if tasks.handles.len() >= tasks.sweep_at {
            tasks.handles.retain(|task| !task.is_finished());
            tasks.sweep_at = (tasks.handles.len() * 2).max(64);
        }
        tasks.handles.push(task);
    }

    fn draw(&self) -> u64 {
        self.0.rng.lock().next()
    }
}

/// Runs CPU-heavy work without starving other tasks. On a single-threaded runtime, such as the simulator's, it runs
/// inline.
pub(crate) fn compute<T>(work: impl FnOnce() -> T) -> T {
    let flavor = Handle::try_current().map(|runtime| runtime.runtime_flavor());
    match flavor {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}

#[derive(Debug)]
pub(crate) struct ScopeRng;

impl TryRng for ScopeRng {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok((draw() >> 32) as u32)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(draw())
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        Rng::new(draw()).fill(bytes);
        Ok(())
    }
}

/// Returns a random number from the calling task's scope. Only openraft's test suites run outside a scope.
fn draw() -> u64 {
    SCOPE
        .try_with(RuntimeScope::draw)
        .unwrap_or_else(|_| OUTSIDE.with(RuntimeScope::draw))
}

/// Returns the time scale of the caller's scope, or no scaling outside a scope.
fn time_scale() -> TimeScale {
    SCOPE
        .try_with(RuntimeScope::time_scale)
        .unwrap_or(TimeScale::LAN)
}

/// tokio, with the randomness, clock and task tracking of the current [`RuntimeScope`].
#[derive(Debug)]
pub(crate) struct Runtime(tokio::runtime::Runtime);

impl AsyncRuntime for Runtime {
    type JoinError = <TokioRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = JoinHandle<T>;
    type Sleep = <TokioRuntime as AsyncRuntime>::Sleep;
    type Instant = Instant;
    type TimeoutError = <TokioRuntime as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + OptionalSend> =
        <TokioRuntime as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = ScopeRng;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = watch::Watch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        match SCOPE.try_with(RuntimeScope::clone) {
            Ok(scope) => scope.spawn(future),
            Err(_) => tokio::spawn(future.boxed()),
        }
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        TokioRuntime::sleep(time_scale().stretch(duration))
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        tokio::time::sleep_until(deadline.0)
    }

    fn timeout<R, F>(duration: Duration, future: F) -> Self::Timeout<R, F>
    where
        F: Future<Output = R> + OptionalSend,
    {
        TokioRuntime::timeout(time_scale().timeout(duration), future)
    }

    fn timeout_at<R, F>(deadline: Self::Instant, future: F) -> Self::Timeout<R, F>
    where
        F: Future<Output = R> + OptionalSend,
    {
        tokio::time::timeout_at(deadline.0, future)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        TokioRuntime::is_panic(error)
    }

    fn thread_rng() -> ScopeRng {
        ScopeRng
    }

    /// Only openraft's test suite creates a runtime. It gets one thread, so that its clock can be paused.
    #[expect(
        clippy::expect_used,
        reason = "a runtime without I/O needs no resources"
    )]
    fn new(_threads: usize) -> Self {
        let runtime = Builder::new_current_thread().enable_time().build();
        Self(runtime.expect("a runtime"))
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        self.0.block_on(future)
    }
}

#[cfg(test)]
mod tests {
    use openraft::testing::runtime::Suite;

    use super::*;

    #[test]
    fn the_runtime_passes_the_openraft_suite() {
        let mut runtime = Runtime::new(1);
        runtime.block_on(async { tokio::time::pause() });
        Suite::<Runtime>::test_all_on(&mut runtime);
    }

    #[tokio::test]
    async fn a_scope_has_seeded_randomness_and_aborts_its_tasks() {
        let draw = async |seed| {
            let scope = RuntimeScope::new(seed);
            scope.run(async { [draw(), draw()] }).await
        };
        assert_eq!(draw(1).await, draw(1).await);
        assert_ne!(draw(1).await, draw(2).await);
        let scope = RuntimeScope::new(1);
        let started = scope.run(async { Some(Runtime::spawn(std::future::pending::<()>())) });
        let task = started.await.unwrap();
        scope.end();
        assert!(task.await.unwrap_err().is_cancelled());
        assert!(scope.spawn(std::future::pending::<()>()).await.is_err());
    }
}
