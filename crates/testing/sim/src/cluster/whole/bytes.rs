//! The few bytes of control's messages and records that checkers look at, as `control` documents them.

use wire::codec::Format;

/// A vote: the term, the node, and whether a quorum has given it.
pub(super) type Vote = (u64, u64, bool);
/// Where an entry comes from: the term and the node that led.
pub(super) type Origin = (u64, u64);

/// What an entry of the log says.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Payload {
    Blank,
    Command {
        proposal: [u8; 16],
        command: Vec<u8>,
    },
    /// Voters, one list for each half of a change.
    Voters(Vec<Vec<u64>>),
}

/// Read here without the types of `control`, so that a checker does not share their mistakes.
struct Observed;

impl Format for Observed {
    const NAME: &str = "the format of the consensus";
}

type Reader<'a> = wire::codec::Reader<'a, Observed>;
type Position = (Origin, u64);

fn read_vote(r: &mut Reader<'_>) -> Option<Vote> {
    Some((r.get().ok()?, r.get().ok()?, r.get().ok()?))
}

fn read_voters(r: &mut Reader<'_>) -> Option<Vec<Vec<u64>>> {
    let sets = 0..r.u8().ok()?;
    sets.map(|_| r.get().and_then(|count: u16| r.items(count.into())).ok())
        .collect()
}

/// A request, as far as anybody looks at it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Asked {
    /// Entries up to this index, if there is any in the log.
    Append {
        vote: Vote,
        last: Option<u64>,
    },
    Vote(Vote),
    Transfer {
        vote: Vote,
        to: u64,
    },
    Other,
}

pub(super) fn asked(request: &[u8]) -> Asked {
    read_asked(request).unwrap_or(Asked::Other)
}

fn read_asked(request: &[u8]) -> Option<Asked> {
    let mut r = Reader::new(request);
    Some(match r.u8().ok()? {
        1 => {
            let vote = read_vote(&mut r)?;
            let previous = r.get::<Option<Position>>().ok()?.map(|(_, index)| index);
            r.get::<Option<Position>>().ok()?;
            let count = r.get::<u32>().ok()?;
            let first = previous.map_or(0, |previous| previous + 1);
            let last = (first + u64::from(count)).checked_sub(1);
            Asked::Append { vote, last }
        }
        2 => Asked::Vote(read_vote(&mut r)?),
        5 => Asked::Transfer {
            vote: read_vote(&mut r)?,
            to: r.get().ok()?,
        },
        _ => Asked::Other,
    })
}

/// Whether an answer says yes to a vote, or that all entries are taken.
pub(super) fn says_yes(answer: &[u8]) -> bool {
    match answer {
        [1, taken, ..] => *taken == 0,
        [2, rest @ ..] => rest.get(17) == Some(&1),
        _ => false,
    }
}

/// An entry as stored.
pub(super) fn entry(bytes: &[u8]) -> Option<(Origin, Payload)> {
    let mut r = Reader::new(bytes);
    let (origin, _) = r.get::<Position>().ok()?;
    let payload = match r.u8().ok()? {
        0 => Payload::Blank,
        1 => {
            let proposal = r.get().ok()?;
            let command = r.sized().ok()?.to_vec();
            Payload::Command { proposal, command }
        }
        _ => Payload::Voters(read_voters(&mut r)?),
    };
    Some((origin, payload))
}

/// A vote as stored.
pub(super) fn vote(bytes: &[u8]) -> Option<Vote> {
    read_vote(&mut Reader::new(bytes))
}

/// Up to where a snapshot goes, as stored.
pub(super) fn snapshot_end(bytes: &[u8]) -> Option<u64> {
    Some(Reader::new(bytes).get::<Option<Position>>().ok()??.1)
}

/// Up to where the log was purged, as stored.
pub(super) fn purged(bytes: &[u8]) -> Option<u64> {
    Some(Reader::new(bytes).get::<Position>().ok()?.1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vote_and_its_answer() {
        let mut request = vec![2];
        request.extend([0, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 0, 0, 1, 0, 3, 0, 0, 0]);
        assert_eq!(asked(&request), Asked::Vote((7, 0x1_0003, false)));
        let mut answer = vec![2; 18];
        answer.extend([1, 0]);
        assert!(says_yes(&answer));
        answer[18] = 0;
        assert!(!says_yes(&answer));
    }

    #[test]
    fn entries_that_are_taken() {
        let mut request = vec![1];
        request.extend([0; 17]);
        request.extend([0, 0, 0, 0, 0, 0]);
        let vote = (0, 0, false);
        assert_eq!(asked(&request), Asked::Append { vote, last: None });
        request[23] = 2;
        assert_eq!(
            asked(&request),
            Asked::Append {
                vote,
                last: Some(1)
            }
        );
        assert!(says_yes(&[1, 0]) && !says_yes(&[1, 2]));
    }
}
