//! The values that all formats share.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use model::{
    BootId, ClusterId, Incarnation, LeaderEpoch, NodeId, Offset, PartitionId, PartitionIndex,
    ProducerEpoch, ProducerId, Sequence, Slot, StorageId, Timestamp, TopicId, TopicName,
};
use sorted::SortedSet;

use super::{Coded, DecodeError, Format, Reader, Writer};
use crate::KeyVersion;

macro_rules! fixed {
    ($($name:ty),+) => { $(
        impl<F: Format> Coded<F> for $name {
            fn write(&self, to: &mut Writer<F>) {
                to.raw(&self.to_be_bytes());
            }

            fn read(from: &mut Reader<'_, F>) -> Result<Self, DecodeError> {
                from.array().map(Self::from_be_bytes)
            }
        }
    )+ };
}
fixed! { u8, i16, i32, i64 }

macro_rules! unsigned {
    ($($name:ty),+) => { $(
        impl<F: Format> Coded<F> for $name {
            fn write(&self, to: &mut Writer<F>) {
                if F::VARINTS {
                    to.varint(u64::from(*self));
                } else {
                    to.raw(&self.to_be_bytes());
                }
            }

            fn read(from: &mut Reader<'_, F>) -> Result<Self, DecodeError> {
                if F::VARINTS {
                    Self::try_from(from.varint()?).map_err(|_| from.invalid("number"))
                } else {
                    from.array().map(Self::from_be_bytes)
                }
            }
        }
    )+ };
}
unsigned! { u16, u32, u64 }

macro_rules! newtype {
    ($($name:ty),+) => { $(
        impl<F: Format> Coded<F> for $name {
            fn write(&self, to: &mut Writer<F>) {
                to.put(&self.0);
            }

            fn read(from: &mut Reader<'_, F>) -> Result<Self, DecodeError> {
                from.get().map(Self)
            }
        }
    )+ };
}
newtype! { Incarnation, KeyVersion, LeaderEpoch, NodeId, PartitionIndex, ProducerEpoch, ProducerId, Slot }

macro_rules! id {
    ($($name:ty),+) => { $(
        impl<F: Format> Coded<F> for $name {
            fn write(&self, to: &mut Writer<F>) {
                to.raw(self.as_bytes());
            }

            fn read(from: &mut Reader<'_, F>) -> Result<Self, DecodeError> {
                from.array().map(Self::from_bytes)
            }
        }
    )+ };
}
id! { BootId, ClusterId, StorageId, TopicId }

/// Implements the codec for types that are encoded as a number with a restricted range.
macro_rules! checked {
    ($($name:ty as $number:ty: $get:expr, $new:expr;)+) => { $(
        impl<F: Format> Coded<F> for $name {
            fn write(&self, to: &mut Writer<F>) {
                let get: fn(Self) -> $number = $get;
                to.put(&get(*self));
            }

            fn read(from: &mut Reader<'_, F>) -> Result<Self, DecodeError> {
                let new: fn($number) -> Option<Self> = $new;
                new(from.get()?).ok_or_else(|| from.invalid(stringify!($name)))
            }
        }
    )+ };
}
checked! {
    bool as u8: u8::from, |byte| (byte <= 1).then_some(byte == 1);
    usize as u64: |size| size as u64, |size| size.try_into().ok();
    Offset as u64: Self::get, Self::new;
    Sequence as i32: Self::to_wire, Self::from_wire;
    Timestamp as u64: |time| time.as_millis().cast_unsigned(), |ms| Self::from_millis(ms.cast_signed());
}

impl<F: Format, const N: usize> Coded<F> for [u8; N] {
    fn write(&self, to: &mut Writer<F>) {
        to.raw(self);
    }

    fn read(from: &mut Reader<'_, F>) -> Result<Self, DecodeError> {
        from.array()
    }
}

impl<F: Format> Coded<F> for Bytes {
    fn write(&self, to: &mut Writer<F>) {
        to.sized(self);
    }

    fn read(from: &mut Reader<'_, F>) -> Result<Self, DecodeError> {
        let length = from.count()?;
        from.bytes(length)
    }
}

impl<F: Format> Coded<F> for String {
    fn write(&self, to: &mut Writer<F>) {
        let (kept, _) = self.split_at(self.floor_char_boundary(F::STRING_BYTES_MAX));
        to.sized(kept.as_bytes());
    }

    fn read(from: &mut Reader<'_, F>) -> Result<Self, DecodeError> {
        let text = from.text()?;
        from.check(text.len() <= F::STRING_BYTES_MAX, "text")?;
        Ok(text.into())
    }
}

impl<F: Format> Coded<F> for Arc<str> {
    fn write(&self, to: &mut Writer<F>) {
        to.sized(self.as_bytes());
    }

    fn read(from: &mut Reader<'_, F>) -> Result<Self, DecodeError> {
        from.text().map(Self::from)
    }
}

impl<F: Format> Coded<F> for TopicName {
    fn write(&self, to: &mut Writer<F>) {
        to.sized(self.as_str().as_bytes());
    }

    fn read(from: &mut Reader<'_, F>) -> Result<Self, DecodeError> {
        from.name()
    }
}

impl<F: Format> Coded<F> for PartitionId {
    fn write(&self, to: &mut Writer<F>) {
        to.put(&self.topic).put(&self.index);
    }

    fn read(from: &mut Reader<'_, F>) -> Result<Self, DecodeError> {
        from.get().map(|(topic, index)| Self { topic, index })
    }
}

impl<F: Format, T: Coded<F>> Coded<F> for Option<T> {
    fn write(&self, to: &mut Writer<F>) {
        to.put(&self.is_some()).items(self);
    }

    fn read(from: &mut Reader<'_, F>) -> Result<Self, DecodeError> {
        bool::read(from)?.then(|| from.get()).transpose()
    }
}

impl<F: Format, T: Coded<F>, E: Coded<F>> Coded<F> for Result<T, E> {
    fn write(&self, to: &mut Writer<F>) {
        match self {
            Ok(value) => to.u8(0).put(value),
            Err(error) => to.u8(1).put(error),
        };
    }

    fn read(from: &mut Reader<'_, F>) -> Result<Self, DecodeError> {
        if from.get()? {
            from.get().map(Err)
        } else {
            from.get().map(Ok)
        }
    }
}

impl<F: Format, T: Coded<F>> Coded<F> for Vec<T> {
    fn write(&self, to: &mut Writer<F>) {
        to.list(self.iter());
    }

    fn read(from: &mut Reader<'_, F>) -> Result<Self, DecodeError> {
        let count = from.count()?;
        from.items(count)
    }
}

/// Written in ascending order. Read in any order, unless the format sets [`Format::SORTED_SETS`].
impl<F: Format, T: Coded<F> + Ord> Coded<F> for SortedSet<T> {
    fn write(&self, to: &mut Writer<F>) {
        to.list(self.iter());
    }

    fn read(from: &mut Reader<'_, F>) -> Result<Self, DecodeError> {
        let mut set = Self::new();
        let items = Vec::<T>::read(from)?;
        from.check(!F::SORTED_SETS || items.is_sorted_by(|a, b| a < b), "set")?;
        set.extend(items);
        Ok(set)
    }
}

impl<F: Format, T: Coded<F>, U: Coded<F>> Coded<F> for (T, U) {
    fn write(&self, to: &mut Writer<F>) {
        to.put(&self.0).put(&self.1);
    }

    fn read(from: &mut Reader<'_, F>) -> Result<Self, DecodeError> {
        Ok((from.get()?, from.get()?))
    }
}

impl<F: Format, T: Coded<F>> Coded<F> for Box<T> {
    fn write(&self, to: &mut Writer<F>) {
        T::write(self, to);
    }

    fn read(from: &mut Reader<'_, F>) -> Result<Self, DecodeError> {
        from.get().map(Self::new)
    }
}

impl<F: Format, T: Coded<F>> Coded<F> for Arc<T> {
    fn write(&self, to: &mut Writer<F>) {
        T::write(self, to);
    }

    fn read(from: &mut Reader<'_, F>) -> Result<Self, DecodeError> {
        from.get().map(Self::new)
    }
}
