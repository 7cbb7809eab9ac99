//! What a person is told while no majority of the voters answers.

use model::NodeId;

/// Which voters are down, what still works without them, and what to do when they are lost.
pub fn lost(silent: &[NodeId]) -> String {
    let down = match silent {
        [] => "this node hears too few of them".to_owned(),
        [one] => format!("node {one} is down"),
        [others @ .., last] => {
            let others: Vec<String> = others.iter().map(ToString::to_string).collect();
            format!("nodes {} and {last} are down", others.join(", "))
        }
    };
    format!(
        "no majority of the voters answers: {down}. Nodes that run still serve readers. They take messages for \
         partitions of which all in-sync copies are up, and for gossiped topics. If the others are lost for \
         ever, see `hark node recover`. Topics and nodes cannot be changed until a majority answers"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_names_those_that_are_down() {
        let cases: [(&[u16], &str); 4] = [
            (&[], "this node hears too few of them."),
            (&[7], "node 7 is down."),
            (&[1, 2], "nodes 1 and 2 are down."),
            (&[1, 2, 5], "nodes 1, 2 and 5 are down."),
        ];
        for (silent, told) in cases {
            let silent: Vec<NodeId> = silent.iter().copied().map(NodeId).collect();
            assert!(lost(&silent).contains(told), "{}", lost(&silent));
        }
    }
}
