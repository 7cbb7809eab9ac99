//! Draws how a message spread: one ring per hop, and a line from each node to the node that sent it the message.

use std::f64::consts::TAU;
use std::time::Duration;

use overlay::Peer;
use overlay::swarm::{GossipSimulation, SpreadMeasurements};

const SIZE: f64 = 1_000.0;
/// Radius of the outermost ring.
const RADIUS: f64 = 440.0;

type Point = (f64, f64);

pub(super) fn draw(swarm: &GossipSimulation, origin: Peer, spread: &SpreadMeasurements) -> String {
    let count = spread.paths.len();
    let hops = spread.hops_max();
    let last = spread.last();
    let place = |peer: Peer| -> Point {
        let ring = hops_of(spread, peer).unwrap_or(hops + 1);
        let ring = if peer == origin { 0 } else { ring };
        let radius = RADIUS * f64::from(ring) / f64::from(hops + 1);
        let angle = TAU * f64::from(peer.0) / count as f64;
        (
            SIZE / 2.0 + radius * angle.cos(),
            SIZE / 2.0 + radius * angle.sin(),
        )
    };
    let peers = || (0..).take(count).map(Peer);

    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {SIZE} {SIZE}\" font-family=\"sans-serif\">\n\
         <rect width=\"100%\" height=\"100%\" fill=\"white\"/>\n"
    );
    for (peer, path) in peers().zip(&spread.paths) {
        if let Some((parent, _)) = path {
            let (x1, y1) = place(*parent);
            let (x2, y2) = place(peer);
            let colour = colour(spread, peer, last);
            svg += &format!(
                "<line x1=\"{x1:.1}\" y1=\"{y1:.1}\" x2=\"{x2:.1}\" y2=\"{y2:.1}\" stroke=\"{colour}\" stroke-width=\"0.6\"/>\n"
            );
        }
    }

    let radius = (150.0 / (count as f64).sqrt()).clamp(1.0, 12.0);
    for peer in peers() {
        let (x, y) = place(peer);
        let colour = match (peer == origin, swarm.is_up(peer)) {
            (true, _) => "black".to_owned(),
            (false, false) => "#cccccc".to_owned(),
            (false, true) => colour(spread, peer, last),
        };
        svg += &format!(
            "<circle cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"{radius:.1}\" fill=\"{colour}\"><title>node {}</title></circle>\n",
            peer.0
        );
    }

    let reached = spread.deliveries();
    let last = last.as_millis();
    svg + &format!(
        "<text x=\"20\" y=\"980\" font-size=\"20\">{reached} nodes reached in {last} ms, over at most {hops} hops; blue is early, red is late, grey is dead</text>\n</svg>\n"
    )
}

fn hops_of(spread: &SpreadMeasurements, peer: Peer) -> Option<u32> {
    let path = spread.paths.get(usize::try_from(peer.0).ok()?)?;
    path.map(|(_, hops)| hops)
}

/// Returns a colour for the delivery time, from blue (first) to red (last).
fn colour(spread: &SpreadMeasurements, peer: Peer, last: Duration) -> String {
    let at = usize::try_from(peer.0).ok();
    let at = at.and_then(|at| *spread.reached.get(at)?).unwrap_or(last);
    let share = at.as_secs_f64() / last.as_secs_f64().max(f64::MIN_POSITIVE);
    format!("hsl({:.0},80%,45%)", 240.0 * (1.0 - share))
}
