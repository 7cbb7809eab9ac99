//! Builds maps and sets without `collect`.

/// A replacement for `collect` that generates less code. Collecting into a `SortedMap` or `SortedSet` sorts first, and
/// that sort is monomorphized for each iterator type.
pub(crate) trait InsertAll: Iterator + Sized {
    fn insert_all<C: Default + Extend<Self::Item>>(self) -> C {
        let mut all = C::default();
        all.extend(self);
        all
    }
}

impl<I: Iterator> InsertAll for I {}
