//! The iterators of maps and sets. All are double-ended, and yield keys in ascending order.

use alloc::vec::{self, Vec};
use core::{fmt, slice};

pub(crate) type Borrowed<'a, T> = Items<slice::Iter<'a, Vec<T>>, slice::Iter<'a, T>>;
pub(crate) type Mutable<'a, T> = Items<slice::IterMut<'a, Vec<T>>, slice::IterMut<'a, T>>;
pub(crate) type Owned<T> = Items<vec::IntoIter<Vec<T>>, vec::IntoIter<T>>;

/// Defines an iterator that yields a part of each entry. With the optional `left` argument, the iterator tracks its
/// remaining length.
macro_rules! iterator {
    (
        $name:ident<$($life:lifetime,)? K, V>($items:ident $(, $left:ident)?) -> $item:ty,
        |$entry:pat_param| $part:expr
    ) => {
        pub struct $name<$($life,)? K, V> {
            pub(crate) items: $items<$($life,)? (K, V)>,
            $(pub(crate) $left: usize,)?
        }

        impl<$($life,)? K, V> Iterator for $name<$($life,)? K, V> {
            type Item = $item;

            #[inline]
            fn next(&mut self) -> Option<$item> {
                let $entry = self.items.next()?;
                $(self.$left -= 1;)?
                Some($part)
            }

            $(fn size_hint(&self) -> (usize, Option<usize>) {
                (self.$left, Some(self.$left))
            })?

            fn last(mut self) -> Option<$item> {
                self.next_back()
            }
        }

        impl<$($life,)? K, V> DoubleEndedIterator for $name<$($life,)? K, V> {
            fn next_back(&mut self) -> Option<$item> {
                let $entry = self.items.next_back()?;
                $(self.$left -= 1;)?
                Some($part)
            }
        }

        impl<$($life,)? K, V> fmt::Debug for $name<$($life,)? K, V> {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str(stringify!($name))
            }
        }
    };
}

/// Implements `Clone` without the bounds on keys and values that deriving it would add.
macro_rules! cloneable {
    ($name:ident $(, $left:ident)?) => {
        impl<K, V> Clone for $name<'_, K, V> {
            fn clone(&self) -> Self {
                Self {
                    items: self.items.clone(),
                    $($left: self.$left,)?
                }
            }
        }
    };
}

iterator!(Iter<'a, K, V>(Borrowed, left) -> (&'a K, &'a V), |(key, value)| (key, value));
iterator!(Keys<'a, K, V>(Borrowed, left) -> &'a K, |(key, _)| key);
iterator!(Values<'a, K, V>(Borrowed, left) -> &'a V, |(_, value)| value);
iterator!(Range<'a, K, V>(Borrowed) -> (&'a K, &'a V), |(key, value)| (key, value));
iterator!(KeyRange<'a, K, V>(Borrowed) -> &'a K, |(key, _)| key);
iterator!(IterMut<'a, K, V>(Mutable, left) -> (&'a K, &'a mut V), |(key, value)| (key, value));
iterator!(ValuesMut<'a, K, V>(Mutable, left) -> &'a mut V, |(_, value)| value);
iterator!(RangeMut<'a, K, V>(Mutable) -> (&'a K, &'a mut V), |(key, value)| (key, value));
iterator!(IntoIter<K, V>(Owned, left) -> (K, V), |entry| entry);
iterator!(IntoKeys<K, V>(Owned, left) -> K, |(key, _)| key);
iterator!(IntoValues<K, V>(Owned, left) -> V, |(_, value)| value);

cloneable!(Iter, left);
cloneable!(Keys, left);
cloneable!(Values, left);
cloneable!(Range);
cloneable!(KeyRange);

impl<K, V> ExactSizeIterator for Iter<'_, K, V> {}
impl<K, V> ExactSizeIterator for Keys<'_, K, V> {}
impl<K, V> ExactSizeIterator for Values<'_, K, V> {}
impl<K, V> ExactSizeIterator for IterMut<'_, K, V> {}
impl<K, V> ExactSizeIterator for ValuesMut<'_, K, V> {}
impl<K, V> ExactSizeIterator for IntoIter<K, V> {}
impl<K, V> ExactSizeIterator for IntoKeys<K, V> {}
impl<K, V> ExactSizeIterator for IntoValues<K, V> {}

/// The items of a run of chunks, of which the first and the last may be partial.
#[derive(Clone)]
pub(crate) struct Items<C, I> {
    front: I,
    chunks: C,
    back: I,
}

impl<C, I> Items<C, I>
where
    C: DoubleEndedIterator<Item: IntoIterator<IntoIter = I>>,
    I: DoubleEndedIterator,
{
    pub(crate) fn new(front: I, chunks: C, back: I) -> Self {
        Self {
            front,
            chunks,
            back,
        }
    }

    fn next(&mut self) -> Option<I::Item> {
        loop {
            if let item @ Some(_) = self.front.next() {
                return item;
            }
            match self.chunks.next() {
                Some(chunk) => self.front = chunk.into_iter(),
                None => return self.back.next(),
            }
        }
    }

    fn next_back(&mut self) -> Option<I::Item> {
        loop {
            if let item @ Some(_) = self.back.next_back() {
                return item;
            }
            match self.chunks.next_back() {
                Some(chunk) => self.back = chunk.into_iter(),
                None => return self.front.next_back(),
            }
        }
    }
}
