//! A trie of topic filters, with one edge for each level.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::str::Split;

use sorted::SortedMap;
use wire::mqtt::{ALL_LEVELS, ONE_LEVEL, is_reserved};

use super::SubscriberId;
use crate::{Filter, Subscription};

pub(super) type Matches<'a> = Vec<(SubscriberId, &'a Subscription)>;

#[derive(Debug, Default)]
pub(super) struct FilterTree {
    children: SortedMap<Box<str>, Box<Self>>,
    subscriptions: SortedMap<SubscriberId, Arc<Subscription>>,
}

impl FilterTree {
    pub(super) fn insert(&mut self, id: SubscriberId, subscription: Arc<Subscription>) {
        let mut node = self;
        for level in subscription.filter.levels() {
            node = node.children.entry(level.into()).or_default();
        }
        node.subscriptions.insert(id, subscription);
    }

    pub(super) fn remove(&mut self, filter: &Filter, id: SubscriberId) {
        self.remove_below(filter.levels(), id);
    }

    /// Appends the subscriptions that match `name`.
    pub(super) fn find<'a>(&'a self, name: &str, found: &mut Matches<'a>) {
        self.find_below(name.split('/'), !is_reserved(name), found);
    }

    fn remove_below(&mut self, mut levels: Split<'_, char>, id: SubscriberId) {
        let Some(level) = levels.next() else {
            return drop(self.subscriptions.remove(&id));
        };
        if let Some(child) = self.children.get_mut(level) {
            child.remove_below(levels, id);
            if child.children.is_empty() && child.subscriptions.is_empty() {
                self.children.remove(level);
            }
        }
    }

    fn find_below<'a>(
        &'a self,
        mut levels: Split<'_, char>,
        has_wildcards: bool,
        found: &mut Matches<'a>,
    ) {
        let wildcard = |it| self.children.get(it).filter(|_| has_wildcards);
        wildcard(ALL_LEVELS)
            .into_iter()
            .for_each(|it| it.add_own(found));
        let Some(level) = levels.next() else {
            return self.add_own(found);
        };
        for child in [self.children.get(level), wildcard(ONE_LEVEL)]
            .into_iter()
            .flatten()
        {
            child.find_below(levels.clone(), true, found);
        }
    }

    fn add_own<'a>(&'a self, found: &mut Matches<'a>) {
        found.extend(self.subscriptions.iter().map(|(id, it)| (*id, &**it)));
    }
}
