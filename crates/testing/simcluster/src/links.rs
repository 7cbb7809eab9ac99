//! The simulated network.
//!
//! Each direction of a link can be cut separately. All links that are up share one delay and loss setting. Datagrams
//! can be lost or duplicated. Stream messages are only delayed, unless the link is cut.

use std::time::Duration;

use model::Rng;
use sorted::SortedSet;

pub type Machine = usize;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LinkQuality {
    /// Lost datagrams per thousand.
    pub loss: u64,
    /// Duplicated datagrams per thousand.
    pub doubled: u64,
    /// Minimum and maximum one-way delay.
    pub delay: (Duration, Duration),
}

impl LinkQuality {
    /// A healthy LAN.
    pub const GOOD: Self = Self {
        loss: 0,
        doubled: 0,
        delay: (Duration::from_micros(200), Duration::from_millis(3)),
    };

    const INSTANT: Self = Self {
        delay: (Duration::ZERO, Duration::ZERO),
        ..Self::GOOD
    };

    fn draw(rng: &mut Rng) -> Self {
        let slow = rng.below(60);
        Self {
            loss: *rng.pick(&[0, 10, 50, 200]).unwrap_or(&0),
            doubled: rng.below(100),
            delay: (
                Duration::from_millis(1 + slow / 4),
                Duration::from_millis(5 + slow),
            ),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NetworkFault {
    /// A partition into two sides. The vector gives each machine's side.
    Halves(Vec<bool>),
    /// The machine is isolated in both directions.
    Alone(Machine),
    /// The machine can send but not receive.
    Deaf(Machine),
    /// The machine can receive but not send.
    Mute(Machine),
    /// The first machine cannot send to the second.
    OneWay(Machine, Machine),
    /// A partition into two sides, with one machine connected to both.
    Bridge(Machine),
    /// Each machine reaches only its two neighbours.
    Ring,
    /// All links are slow and lossy.
    Bad(LinkQuality),
    Good,
}

#[derive(Debug)]
pub struct Links {
    rng: Rng,
    machines: usize,
    quality: LinkQuality,
    cut: SortedSet<(Machine, Machine)>,
    /// A machine that is isolated whatever the current fault is. Healing does not reconnect it.
    pub away: Option<Machine>,
}

impl Links {
    pub const fn new(seed: u64, machines: usize) -> Self {
        Self {
            rng: Rng::new(seed),
            machines,
            quality: LinkQuality::GOOD,
            cut: SortedSet::new(),
            away: None,
        }
    }

    pub(crate) fn instant(machines: usize) -> Self {
        Self {
            quality: LinkQuality::INSTANT,
            ..Self::new(0, machines)
        }
    }

    /// Returns one delay per delivery of a datagram: none if it is lost, two if it is duplicated.
    pub fn datagram(&mut self, from: Machine, to: Machine) -> Vec<Duration> {
        if self.is_cut(from, to) || self.rng.below(1000) < self.quality.loss {
            return Vec::new();
        }
        let copies = 1 + usize::from(self.rng.below(1000) < self.quality.doubled);
        (0..copies).map(|_| self.delay()).collect()
    }

    /// Returns the delay of a stream message, or `None` if the link is cut. Packet loss adds a retransmission delay.
    pub fn stream(&mut self, from: Machine, to: Machine) -> Option<Duration> {
        if self.is_cut(from, to) {
            return None;
        }
        let again = self.rng.below(1000) < self.quality.loss;
        let resent = Duration::from_millis(if again { 200 } else { 0 });
        Some(self.delay() + resent)
    }

    pub fn is_cut(&self, from: Machine, to: Machine) -> bool {
        self.cut.contains(&(from, to)) || (self.away == Some(from)) != (self.away == Some(to))
    }

    pub fn are_connected(&self, a: Machine, b: Machine) -> bool {
        !self.is_cut(a, b) && !self.is_cut(b, a)
    }

    fn delay(&mut self) -> Duration {
        let (least, most) = self.quality.delay;
        let span = most.saturating_sub(least).as_micros() as u64;
        least + Duration::from_micros(self.rng.below(span + 1))
    }

    pub fn heal(&mut self) {
        self.reconnect();
        self.quality = LinkQuality::GOOD;
    }

    /// Restores all cut links, and leaves their delay and loss as they are.
    pub fn reconnect(&mut self) {
        self.cut.clear();
    }

    pub fn cut(&mut self, from: Machine, to: Machine) {
        if from != to {
            self.cut.insert((from, to));
        }
    }

    /// Restores all cut links, then applies a random fault. If that fault affects a single machine, it is the machine
    /// `one`.
    pub fn inject_network_fault(&mut self, one: Machine, rng: &mut Rng) -> NetworkFault {
        self.reconnect();
        let network_fault = match rng.below(9) {
            0 => NetworkFault::Halves((0..self.machines).map(|_| rng.chance(50)).collect()),
            1 => NetworkFault::Alone(one),
            2 => NetworkFault::Deaf(one),
            3 => NetworkFault::Mute(one),
            4 => NetworkFault::OneWay(one, rng.below(self.machines as u64) as Machine),
            5 => NetworkFault::Bridge(one),
            6 => NetworkFault::Ring,
            7 => NetworkFault::Bad(LinkQuality::draw(rng)),
            _ => NetworkFault::Good,
        };
        self.set(&network_fault);
        network_fault
    }

    /// Applies a fault on top of the existing ones.
    pub fn set(&mut self, network_fault: &NetworkFault) {
        let machines = self.machines;
        match network_fault {
            NetworkFault::Halves(side) => self.cut_where(|a, b| side.get(a) != side.get(b)),
            NetworkFault::Alone(one) => self.isolate(*one),
            NetworkFault::Deaf(one) => self.cut_where(|_, to| to == *one),
            NetworkFault::Mute(one) => self.cut_where(|from, _| from == *one),
            NetworkFault::OneWay(one, other) => self.cut(*one, *other),
            NetworkFault::Bridge(bridge) => {
                self.cut_where(|a, b| a != *bridge && b != *bridge && a % 2 != b % 2);
            }
            NetworkFault::Ring => {
                self.cut_where(|a, b| (a + 1) % machines != b && (b + 1) % machines != a);
            }
            NetworkFault::Bad(quality) => self.quality = *quality,
            NetworkFault::Good => self.heal(),
        }
    }

    pub fn isolate(&mut self, machine: Machine) {
        self.cut_where(|a, b| (a == machine) != (b == machine));
    }

    fn cut_where(&mut self, is_cut: impl Fn(Machine, Machine) -> bool) {
        for from in 0..self.machines {
            for to in 0..self.machines {
                if is_cut(from, to) {
                    self.cut(from, to);
                }
            }
        }
    }

    pub fn others(&self, of: Machine) -> impl Iterator<Item = Machine> + use<> {
        (0..self.machines).filter(move |other| *other != of)
    }
}
