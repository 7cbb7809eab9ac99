//! Lists all short histories, draws long ones, and shrinks those that fail.

use model::{Mode, Rng};

use super::HUBS;
use super::step::{History, Step};
use super::topic::other_mode;

const DRAWN_STEPS: usize = 16;

impl History {
    /// Returns all histories of this many steps, except those with a step that has no effect. Successive steps use the
    /// hubs in rotation.
    pub fn all(steps: usize) -> Vec<Self> {
        let empty = [Mode::Leader, Mode::Gossip].map(|mode| Self {
            mode,
            steps: Vec::new(),
        });
        (0..steps).fold(empty.into(), |shorter: Vec<Self>, _| {
            shorter.iter().flat_map(Self::continuations).collect()
        })
    }

    /// Draws a long random history. Each seed omits some kinds of steps, so that the remaining kinds combine more often
    /// (swarm testing).
    pub fn draw(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let kinds = Step::all(0).len();
        let mut drawn = Vec::from_iter((0..kinds).filter(|_| rng.chance(70)));
        // A quarter of the steps publish.
        drawn.extend(vec![0; 1 + drawn.len() / 3]);

        let mut draw_step = || {
            let kind = drawn[rng.below(drawn.len() as u64) as usize];
            Step::all(rng.below(HUBS as u64) as usize)[kind]
        };
        Self {
            mode: [Mode::Leader, Mode::Gossip][(seed % 2) as usize],
            steps: (0..DRAWN_STEPS).map(|_| draw_step()).collect(),
        }
    }

    /// Removes steps for as long as the history still `fails`.
    #[must_use]
    pub fn shrunk(mut self, fails: impl Fn(&Self) -> bool) -> Self {
        for at in (0..self.steps.len()).rev() {
            let mut shorter = self.clone();
            shorter.steps.remove(at);
            if fails(&shorter) {
                self = shorter;
            }
        }
        self
    }

    fn continuations(&self) -> impl Iterator<Item = Self> {
        let next = Step::all(self.steps.len() % HUBS).into_iter();
        next.filter(|it| self.is_worthwhile(*it)).map(|step| Self {
            mode: self.mode,
            steps: [&self.steps[..], &[step]].concat(),
        })
    }

    /// Returns whether the enumeration should append `step`. It omits partial reads, the steps with which every history
    /// ends anyway, and steps that would change nothing.
    fn is_worthwhile(&self, step: Step) -> bool {
        let has_published = self.steps.iter().any(|it| matches!(it, Step::Publish(_)));
        let mut since_restore = self
            .steps
            .iter()
            .rev()
            .take_while(|it| **it != Step::Restore);
        match step {
            Step::ReadSome(_) | Step::Heal | Step::Check => false,
            Step::Repartition(_) | Step::AddPartition(_) => self.last_mode() == Mode::Leader,
            Step::Read(_) => !matches!(self.steps.last(), Some(Step::Read(_))),
            Step::Empty(_) => has_published,
            Step::EdgeAway => since_restore.all(|it| *it != Step::EdgeAway),
            _ => true,
        }
    }

    fn last_mode(&self) -> Mode {
        self.steps.iter().fold(self.mode, |mode, step| match step {
            Step::Switch(_) | Step::Recreate(_) => other_mode(mode),
            _ => mode,
        })
    }
}
