//! The macro that derives an encoding from a list of fields.

/// Implements [`Coded`](crate::codec::Coded) in one format. Fields are encoded in the order listed here.
///
/// ```text
/// coded! { MyFormat:
///     struct Id { 0 }
///     struct Range { start, end => |it| it.start <= it.end }    refused unless this holds
///     struct Member { id, name; heard: None }                   `heard` is not encoded, and read as `None`
///     enum Start { 0 => Earliest, 1 => Offset(at), 2 => Between { from, to }, }
/// }
/// ```
#[macro_export]
macro_rules! coded {
    (@impl $format:ty, $name:ty, |$it:ident, $to:ident| $write:block, |$from:ident| $read:block) => {
        impl $crate::codec::Coded<$format> for $name {
            fn write(&self, $to: &mut $crate::codec::Writer<$format>) {
                let $it = self;
                $write
            }

            fn read(
                $from: &mut $crate::codec::Reader<'_, $format>,
            ) -> Result<Self, $crate::codec::DecodeError> $read
        }
    };
    (@struct $format:ty, $name:ty, 0) => {
        $crate::coded!(@impl $format, $name, |it, to| { to.put(&it.0); }, |from| { from.get().map(Self) });
    };
    (@struct $format:ty, $name:ty,
        $($field:ident),+ $(,)? $(; $($skipped:ident: $default:expr),+)? $(=> $is_valid:expr)?
    ) => {
        $crate::coded!(@impl $format, $name, |it, to| { $(to.put(&it.$field);)+ }, |from| {
            let value = Self { $($field: from.get()?,)+ $($($skipped: $default,)+)? };
            $(
                let is_valid: fn(&Self) -> bool = $is_valid;
                from.check(is_valid(&value), stringify!($name))?;
            )?
            Ok(value)
        });
    };
    (@enum $format:ty, $name:ty,
        $($tag:literal => $variant:ident $(($($item:ident),+))? $({ $($field:ident),+ })?),+ $(,)?
    ) => {
        $crate::coded!(@impl $format, $name, |it, to| {
            match it {
                $(Self::$variant $(($($item),+))? $({ $($field),+ })? => {
                    to.u8($tag) $($(.put($item))+)? $($(.put($field))+)?;
                })+
            }
        }, |from| {
            match from.u8()? {
                $($tag => {
                    $($(let $item = from.get()?;)+)?
                    Ok(Self::$variant $(($($item),+))? $({ $($field: from.get()?),+ })?)
                })+
                tag => Err(from.unknown(stringify!($name), tag)),
            }
        });
    };
    ($format:ty: $($kind:ident $name:ty { $($body:tt)* })+) => {
        $($crate::coded!(@$kind $format, $name, $($body)*);)+
    };
}
