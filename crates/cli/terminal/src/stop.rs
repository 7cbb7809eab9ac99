//! When to stop.

use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::runtime::Builder;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::{Instant, timeout};

use crate::exit::{Exit, Outcome, While as _};

/// Signals this close together count as one: a terminal and a script may both pass on the same Ctrl-C.
const TOGETHER: Duration = Duration::from_millis(500);

/// What a terminal sends that is closed.
const HANGUP: &str = "SIGHUP";

/// Ctrl-C, the polite signal of an init system, or the end of the terminal.
#[derive(Debug)]
pub struct StopSignal {
    interrupt: Signal,
    terminate: Signal,
    /// None when the process was started to outlive its terminal, as `nohup` does.
    hangup: Option<Signal>,
}

/// How long a command has for its last words when somebody does not want to wait.
pub const HURRY: Duration = Duration::from_millis(500);

/// Ends the process this long after the first signal, or soon after the next one, even when the command cannot: nobody may
/// be reading its complaints.
pub fn end_in_any_case(patience: Duration) -> Outcome {
    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime = runtime.while_doing("listen for signals")?;
    std::thread::spawn(move || {
        runtime.block_on(async {
            let Ok(mut stop) = StopSignal::new() else {
                return;
            };
            stop.next().await;
            if timeout(patience, stop.again()).await.is_ok() {
                tokio::time::sleep(HURRY * 2).await;
            }
            std::process::exit(Exit::Interrupted as i32);
        });
    });
    Ok(())
}

impl StopSignal {
    /// Starts to listen. Needs a runtime.
    pub fn new() -> Outcome<Self> {
        let listen = |kind| signal(kind).while_doing("listen for signals");
        Ok(Self {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
            hangup: match system::os::NATIVE.ignores_hangup() {
                true => None,
                false => Some(listen(SignalKind::hangup())?),
            },
        })
    }

    /// Returns at the first signal. A second one ends the process at once, which loses nothing
    /// that was acknowledged. Only a terminal that is closed may send its signal several times.
    pub async fn received(mut self) {
        let name = self.next().await;
        tracing::info!(signal = name, "stopping; a second signal stops at once");
        tokio::spawn(async move {
            while self.next().await == HANGUP {}
            std::process::exit(Exit::Interrupted as i32);
        });
    }

    /// Returns when somebody does not want to wait: at a signal that comes some time after the first.
    pub async fn again(&mut self) {
        let first = Instant::now();
        while first.elapsed() < TOGETHER {
            self.next().await;
        }
    }

    /// Whether Ctrl-C was pressed and not heard yet.
    pub fn is_interrupted(&mut self) -> bool {
        self.interrupt.recv().now_or_never().is_some()
    }

    /// Returns at the next signal, with its name.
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
