//! Decodes the parts of `control`'s messages and stored records that the checkers need.

use wire::codec::Format;

/// A vote: term, candidate, and whether a quorum granted it.
pub(super) type Vote = (u64, u64, bool);
/// The term and node of a leader.
pub(super) type Origin = (u64, u64);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Payload {
    Blank,
    Command {
        proposal: [u8; 16],
        command: Vec<u8>,
    },
    /// The voter set, or both sets during joint consensus.
    Voters(Vec<Vec<u64>>),
}

/// The encoding of `control`'s Raft data. It is decoded here without `control`'s types, so that the checkers do not
/// share their bugs.
struct ObservedFormat;

impl Format for ObservedFormat {
    const NAME: &str = "the format of the consensus";
}

type Reader<'a> = wire::codec::Reader<'a, ObservedFormat>;
type Position = (Origin, u64);

fn read_vote(r: &mut Reader<'_>) -> Option<Vote> {
    Some((r.get().ok()?, r.get().ok()?, r.get().ok()?))
}

fn read_voters(r: &mut Reader<'_>) -> Option<Vec<Vec<u64>>> {
    let sets = 0..r.u8().ok()?;
    sets.map(|_| r.get().and_then(|count: u16| r.items(count.into())).ok())
        .collect()
}

/// The fields of a Raft request that the checkers use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RaftRequest {
    /// `last` is the last index that the request covers, or `None` for an empty log.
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

pub(super) fn asked(request: &[u8]) -> RaftRequest {
    read_request(request).unwrap_or(RaftRequest::Other)
}

fn read_request(request: &[u8]) -> Option<RaftRequest> {
    let mut r = Reader::new(request);
    Some(match r.u8().ok()? {
        1 => {
            let vote = read_vote(&mut r)?;
            let previous = r.get::<Option<Position>>().ok()?.map(|(_, index)| index);
            r.get::<Option<Position>>().ok()?;
            let count = r.get::<u32>().ok()?;
            let first = previous.map_or(0, |previous| previous + 1);
            let last = (first + u64::from(count)).checked_sub(1);
            RaftRequest::Append { vote, last }
        }
        2 => RaftRequest::Vote(read_vote(&mut r)?),
        5 => RaftRequest::Transfer {
            vote: read_vote(&mut r)?,
            to: r.get().ok()?,
        },
        _ => RaftRequest::Other,
    })
}

/// Returns whether a response grants a vote or accepts all entries.
pub(super) fn is_success(answer: &[u8]) -> bool {
    match answer {
        [1, taken, ..] => *taken == 0,
        [2, rest @ ..] => rest.get(17) == Some(&1),
        _ => false,
    }
}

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

pub(super) fn vote(bytes: &[u8]) -> Option<Vote> {
    read_vote(&mut Reader::new(bytes))
}

/// Decodes the last index that a stored snapshot covers.
pub(super) fn snapshot_end(bytes: &[u8]) -> Option<u64> {
    Some(Reader::new(bytes).get::<Option<Position>>().ok()??.1)
}

pub(super) fn purged(bytes: &[u8]) -> Option<u64> {
    Some(Reader::new(bytes).get::<Position>().ok()?.1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decodes_vote_requests_and_responses() {
        let mut request = vec![2];
        request.extend([0, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 0, 0, 1, 0, 3, 0, 0, 0]);
        assert_eq!(asked(&request), RaftRequest::Vote((7, 0x1_0003, false)));
        let mut answer = vec![2; 18];
        answer.extend([1, 0]);
        assert!(is_success(&answer));
        answer[18] = 0;
        assert!(!is_success(&answer));
    }

    #[test]
    fn decodes_append_requests_and_responses() {
        let mut request = vec![1];
        request.extend([0; 17]);
        request.extend([0, 0, 0, 0, 0, 0]);
        let vote = (0, 0, false);
        assert_eq!(asked(&request), RaftRequest::Append { vote, last: None });
        request[23] = 2;
        assert_eq!(
            asked(&request),
            RaftRequest::Append {
                vote,
                last: Some(1)
            }
        );
        assert!(is_success(&[1, 0]) && !is_success(&[1, 2]));
    }
}
