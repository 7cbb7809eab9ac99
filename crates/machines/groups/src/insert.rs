//! Builds maps and sets without `collect`.

/// `collect` into a `BTreeMap` or `BTreeSet` sorts first, and the compiler generates that sort again for each type of
/// iterator. Inserting needs no further code.
pub(crate) trait InsertAll: Iterator + Sized {
    /// A new collection of all items.
    fn insert_all<C: Default + Extend<Self::Item>>(self) -> C {
        let mut all = C::default();
        all.extend(self);
        all
    }
}

impl<I: Iterator> InsertAll for I {}
