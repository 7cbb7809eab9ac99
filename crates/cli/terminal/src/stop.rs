//! Shutdown signals.

use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::runtime::Builder;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::{Instant, timeout};

use crate::exit::{Exit, FailureContext as _, Outcome};

/// The time after a first signal in which [`StopSignal::again`] ignores further ones. A terminal and a wrapper script
/// may both deliver the same Ctrl-C.
const DUPLICATE_WINDOW: Duration = Duration::from_millis(500);

const HANGUP: &str = "SIGHUP";

/// Listens for SIGINT, SIGTERM and SIGHUP.
#[derive(Debug)]
pub struct StopSignal {
    interrupt: Signal,
    terminate: Signal,
    /// `None` if the process was started with SIGHUP ignored, as under `nohup`.
    hangup: Option<Signal>,
}

/// Time allowed for a final request, such as leaving a group, when a command must exit quickly.
pub const HURRY: Duration = Duration::from_millis(500);

/// Starts a watchdog thread that exits the process `grace_period` after the first signal, or shortly after a second
/// signal. This works even if the command is stuck writing to a pipe that is never read.
pub fn end_in_any_case(grace_period: Duration) -> Outcome {
    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime = runtime.while_doing("listen for signals")?;
    std::thread::spawn(move || {
        runtime.block_on(async {
            let Ok(mut stop) = StopSignal::new() else {
                return;
            };
            stop.next().await;
            if timeout(grace_period, stop.again()).await.is_ok() {
                tokio::time::sleep(HURRY * 2).await;
            }
            std::process::exit(Exit::Interrupted as i32);
        });
    });
    Ok(())
}

impl StopSignal {
    /// Installs the signal handlers. Must be called inside a tokio runtime.
    pub fn new() -> Outcome<Self> {
        let listen = |kind| signal(kind).while_doing("listen for signals");
        Ok(Self {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
            hangup: if system::os::NATIVE.ignores_hangup() {
                None
            } else {
                Some(listen(SignalKind::hangup())?)
            },
        })
    }

    /// Waits for the first signal. A second signal exits the process at once, which loses no acknowledged data. SIGHUP
    /// never counts as the second signal, because a closing terminal may send several.
    pub async fn received(mut self) {
        let name = self.next().await;
        tracing::info!(signal = name, "stopping; a second signal stops at once");
        tokio::spawn(async move {
            while self.next().await == HANGUP {}
            std::process::exit(Exit::Interrupted as i32);
        });
    }

    /// Waits for a second signal, ignoring duplicates of the first.
    pub async fn again(&mut self) {
        let first = Instant::now();
        while first.elapsed() < DUPLICATE_WINDOW {
            self.next().await;
        }
    }

    /// Consumes a pending SIGINT, and returns true if there was one.
    pub fn is_interrupted(&mut self) -> bool {
        self.interrupt.recv().now_or_never().is_some()
    }

    pub async fn next(&mut self) -> &'static str {
        let hangup = async {
            match &mut self.hangup {
                Some(hangup) => hangup.recv().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = self.interrupt.recv() => "SIGINT",
            _ = self.terminate.recv() => "SIGTERM",
            _ = hangup => HANGUP,
        }
    }
}
