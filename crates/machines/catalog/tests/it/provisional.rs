//! Topics that a node created without a majority.

use catalog::{Catalog, Command, ProvisionalTopic, Refusal};
use model::Timestamp;

use crate::clusters::{cluster, create, topic_id};

fn provisional() -> ProvisionalTopic {
    ProvisionalTopic {
        id: topic_id(9),
        name: "t".parse().unwrap(),
        created: Timestamp::default(),
    }
}

fn upgraded() -> Catalog {
    let mut catalog = cluster(3);
    catalog
        .apply(&Command::RaiseVersion { version: 10 })
        .unwrap();
    catalog
}

#[test]
fn a_provisional_topic_is_either_adopted_or_discarded() {
    let topic = provisional();
    let discard = Command::DiscardTopic { id: topic.id };

    let mut adopted = upgraded();
    adopted.apply(&topic.adoption()).unwrap();
    let before = adopted.clone();
    adopted.apply(&discard).unwrap();
    assert_eq!(adopted, before);

    let mut discarded = upgraded();
    discarded.apply(&discard).unwrap();
    assert_eq!(discarded.apply(&topic.adoption()), Err(Refusal::Stale));
    assert_eq!(Catalog::decode(&discarded.encode()), Ok(discarded));
}

#[test]
fn a_provisional_topic_is_visible_only_while_its_name_is_free() {
    let topic = provisional();
    for is_taken in [false, true] {
        let mut agreed = cluster(3);
        if is_taken {
            agreed.apply(&create(1, "t", 2)).unwrap();
        }
        let mut view = agreed.clone();
        view.anticipate(&topic);
        let named = if is_taken { topic_id(1) } else { topic.id };
        assert_eq!(view.topic(&topic.name).unwrap().id, named);
        assert_eq!(view.is_deleted(topic.id), is_taken);
        assert_eq!(view.revision(), agreed.revision());
    }
}
