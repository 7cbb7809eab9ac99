//! `hark load`: publishes numbered messages from several senders, reads them back and reports the results.
//!
//! ```text
//! senders ─► topic ─► receivers
//!    └────► events ◄──────┘
//!              └─► the log, and the same report as `hark analyze`
//! ```

mod options;

use std::cell::{Cell, RefCell};
use std::time::Duration;

use analysis::Tally;
use analysis::event::Event;
use futures_util::future::{join, try_join_all};
use hark_client::Client;
use hark_client::producer::{BatchSender, Retry};
use sorted::Order as _;
use terminal::context::Context;
use terminal::exit::{Exit, Failure, Outcome};
use terminal::output::note_producer;
use terminal::stop::StopSignal;
use tokio::time::Instant;
use traffic::load::{LoadRun, Receiver};
use traffic::log::EventLog;
use traffic::message::MessageTemplate;
use traffic::nodes::{self, Node};
use traffic::progress::ProgressDisplay;
use traffic::{TrafficSettings, random, sender};
use user_input::settings::{Settings, with_client};

pub use self::options::LoadArgs;
use self::options::Start;
use crate::analyze;

const CREATE_TIMEOUT: Duration = Duration::from_secs(15);

/// The nodes that a run sends and receives through.
#[derive(Debug)]
struct Routes {
    senders: Vec<Node>,
    receivers: Vec<Node>,
}

pub fn run(args: LoadArgs, settings: &Settings) -> Outcome {
    args.check()?;
    with_client(settings, |context| load(args, context))
}

async fn load(args: LoadArgs, mut context: Context) -> Outcome {
    let routes = Routes::find(&context.client, &args).await?;
    let log = EventLog::create(args.log.as_deref())?;
    let run = begin(&args, log, &context.client, &routes).await?;

    let mut stop = StopSignal::new()?;
    let outcome = tokio::select! {
        outcome = send_and_receive(&run, &args, &routes) => outcome,
        () = show_progress(&run, &args) => Ok(()),
        () = run.traffic.interrupts(&mut stop) => return Err(Failure::interrupted()),
    };

    if let Err(failure) = &outcome {
        let what = format!("the run has failed: {failure}");
        run.emit(&Event::Problem { what });
    }
    run.emit(&Event::End {
        at: run.traffic.now(),
    });
    let logged = run.log.into_inner().finish();

    if run.acknowledged.get() + run.received.get() == 0 {
        outcome.clone()?;
    }

    let report = run.tally.into_inner().report();
    analyze::show(&report, &mut context.out)?;
    outcome.and(logged)?;
    analyze::judge(&report)?;

    if run.traffic.is_interrupted.get() {
        return Err(Failure::new(Exit::Interrupted, ""));
    }
    Ok(())
}

impl Routes {
    async fn find(client: &Client, args: &LoadArgs) -> Outcome<Self> {
        if args.node.is_empty() {
            let senders = spread(client, args.no_spread).await?;
            return Ok(Self {
                receivers: senders.clone(),
                senders,
            });
        }
        let senders = nodes::select(client, &args.node).await?;
        let mut receivers = if args.no_spread {
            senders.clone()
        } else {
            spread(client, false).await?
        };
        // Receivers are assigned nodes from the end of the list. Sort the nodes without a sender to the end, so that
        // receivers check the delivery to nodes other than the senders'.
        receivers.order_by_key(|node| senders.iter().all(|it| it.name != node.name));
        Ok(Self { senders, receivers })
    }
}

/// Returns all nodes of the cluster if `--server` names a single server, `no_spread` is not set, and the user may list
/// the nodes. Otherwise returns the servers of `--server`.
async fn spread(client: &Client, no_spread: bool) -> Outcome<Vec<Node>> {
    if client.named().len() > 1 || no_spread {
        return Ok(nodes::named(client).await);
    }
    match nodes::find_named_first(client).await {
        Err(failure) if failure.exit == Exit::Denied => Ok(nodes::named(client).await),
        found => found,
    }
}

async fn begin(
    args: &LoadArgs,
    log: EventLog,
    client: &Client,
    routes: &Routes,
) -> Outcome<LoadRun> {
    let retry = Retry {
        time: CREATE_TIMEOUT,
        is_explicit: false,
    };
    let mut partitions = 1;
    if args.senders > 0 {
        let sender = BatchSender::new(client, &args.topic, None, retry, note_producer).await?;
        partitions = sender.terms().partitions;
    }

    let mut shape = MessageTemplate::new(random(), partitions, args.size()?);
    shape.key.clone_from(&args.key);
    shape.text = args.message.clone().unwrap_or_default();
    let duration = args.duration.map(|span| span.0);
    let mut traffic = TrafficSettings::new(args.topic.clone(), shape, args.interval(), duration);
    traffic.acks.clone_from(&args.acks);

    let mut tally = Tally::default();
    let name = args.log.as_ref().map(|it| it.to_string_lossy());
    tally.begin_log(name.as_deref().unwrap_or("-"));

    let run = LoadRun {
        senders: args.senders,
        count: args.count(),
        duration,
        is_live: args.from == Start::Latest,
        traffic,
        log: RefCell::new(log),
        tally: RefCell::new(tally),
        ends: RefCell::default(),
        acknowledged: Cell::new(0),
        received: Cell::new(0),
    };

    let nodes = [routes.senders.as_slice(), &routes.receivers].concat();
    run.emit(&run.traffic.start("load", args.setup()?, &nodes));
    Ok(run)
}

/// Resolves the receivers' start positions, then runs senders and receivers. Receivers are assigned nodes from the end
/// of `routes.receivers`, and still finish their checks if a sender fails.
async fn send_and_receive(run: &LoadRun, args: &LoadArgs, routes: &Routes) -> Outcome {
    let nodes = &routes.receivers;
    let last = nodes.len().saturating_sub(1);
    let turn = |id: u32| last - id as usize % (last + 1);
    let receivers = (0..args.receivers).map(|id| Receiver::begin(run, id, nodes, turn(id)));
    let receivers = try_join_all(receivers).await?;
    let sending = async {
        let emit = |event: &Event| run.emit(event);
        let send = |id| sender::send(&run.traffic, id, args.share(id), &routes.senders, &emit);
        let sent = try_join_all((0..args.senders).map(send)).await;
        run.traffic.written_at.set(Some(Instant::now()));
        sent
    };
    let receiving = async {
        let received = try_join_all(receivers.into_iter().map(Receiver::receive)).await;
        received.inspect_err(|_| run.traffic.ends.set(Instant::now()))
    };
    let (sent, received) = join(sending, receiving).await;
    sent.and(received).map(drop)
}

async fn show_progress(run: &LoadRun, args: &LoadArgs) {
    let count = args.count();
    let duration = args.duration;
    let bar = match (count, duration) {
        (Some(_), _) => ProgressDisplay::new(count, "{human_pos}/{human_len}"),
        (None, Some(time)) => ProgressDisplay::new(Some(time.0.as_secs()), "{pos}/{len} s"),
        (None, None) => ProgressDisplay::new(None, "{pos} s"),
    };
    let now = || {
        let received = run.received.get() / u64::from(args.receivers.max(1));
        let acknowledged = run.acknowledged.get();
        let position = match (count, args.senders) {
            (None, _) => run.traffic.began.elapsed().as_secs(),
            (Some(_), 0) => received,
            (Some(_), _) => acknowledged,
        };
        (
            position,
            format!("{acknowledged} acknowledged, {received} received"),
        )
    };
    bar.show(now).await;
}
