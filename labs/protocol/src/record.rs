//! Stored records, and the check that they are loaded as the same type.
//!
//! postcard does not describe its data, so most bytes decode as something. A record is therefore
//! followed by its [`Shape`], which `labrpc::decode` ignores. Records without one still load.
//! Rejected: the type's name, which differs between `&str` and `String` and changes when a type is
//! moved; JSON, which cannot hold every value.
//!
//! The check misses reordered variants, swapped fields of one type, and a longer type that happens
//! to consume exactly the shape's bytes.

use serde::de::{self, DeserializeOwned, DeserializeSeed, Deserializer, Visitor};
use serde::ser::{self, Serializer};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;

/// What serde sees of a value's type.
#[derive(Default, Serialize, Deserialize)]
struct Shape<'a> {
    /// A hash of the types of its numbers and strings, in order. Bytes do not count, because they
    /// can be written one by one and read together.
    primitives: u64,
    /// The names of its fields and variants.
    #[serde(borrow)]
    names: BTreeSet<&'a str>,
}

impl Shape<'_> {
    /// Adds the name of a primitive type to the hash.
    fn add(&mut self, primitive: &str) {
        for byte in primitive.bytes() {
            self.primitives = self.primitives.wrapping_mul(31).wrapping_add(byte.into());
        }
    }
}

/// Returns the bytes of a record, followed by its shape.
pub(crate) fn encode(record: &impl Serialize) -> Vec<u8> {
    let mut bytes = labrpc::encode(record);
    let mut shape = Shape::default();
    record.serialize(&mut shape).expect("it has just been serialized");
    bytes.extend(labrpc::encode(&shape));
    bytes
}

/// Returns `None` if the record is of another type.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let mut deserializer = postcard::Deserializer::from_bytes(bytes);
    let mut expected = Shape::default();
    let record =
        T::deserialize(Observed { inner: &mut deserializer, shape: &mut expected }).ok()?;

    // Accept a record that has no shape.
    let rest = deserializer.finalize().ok()?;
    if rest.is_empty() {
        return Some(record);
    }

    // The stored names are only a subset, because a value uses only some of its type's variants.
    let (stored, rest): (Shape<'_>, _) = postcard::take_from_bytes(rest).ok()?;
    let is_same_type = rest.is_empty()
        && stored.primitives == expected.primitives
        && stored.names.is_subset(&expected.names);
    if is_same_type { Some(record) } else { None }
}

// The rest of this file computes shapes. A `Serializer` notes what a value writes, and `Observed`
// notes what a type asks for while it is deserialized. Most of serde's methods differ only in their
// signatures, so macros implement them.

type Fallible<T = ()> = Result<T, fmt::Error>;
type Name = &'static str;

/// Implements the methods of `Serializer` that add a primitive, or at most the name of a variant.
macro_rules! serialize {
    // `method: type` adds the type.
    ($($method:ident: $type:ty),*) => { $(
        fn $method(self, _: $type) -> Fallible {
            self.add(stringify!($type));
            Ok(())
        }
    )* };
    // `method(types; variant, types) -> output` ignores all arguments except the variant's name.
    ($($method:ident($($type:ty),* $(; $variant:ident, $($rest:ty),*)?) -> $output:tt),*) => { $(
        fn $method(self, $(_: $type,)* $($variant: Name, $(_: $rest),*)?) -> Fallible<$output> {
            $(self.names.insert($variant);)?
            Ok(serialize!(@ self $output))
        }
    )* };
    // The return value for each kind of output.
    (@ $shape:ident ()) => { () };
    (@ $shape:ident Self) => { $shape };
}

impl Serializer for &mut Shape<'static> {
    type Ok = ();
    type Error = fmt::Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    serialize! {
        serialize_bool: bool, serialize_char: char, serialize_str: &str, serialize_f32: f32,
        serialize_f64: f64, serialize_i8: i8, serialize_i16: i16, serialize_i32: i32,
        serialize_i64: i64, serialize_i128: i128, serialize_u16: u16, serialize_u32: u32,
        serialize_u64: u64, serialize_u128: u128
    }
    serialize! {
        serialize_u8(u8) -> (), serialize_bytes(&[u8]) -> (), serialize_none() -> (),
        serialize_unit() -> (), serialize_unit_struct(Name) -> (),
        serialize_unit_variant(Name, u32; variant,) -> (),
        serialize_seq(Option<usize>) -> Self, serialize_map(Option<usize>) -> Self,
        serialize_tuple(usize) -> Self, serialize_tuple_struct(Name, usize) -> Self,
        serialize_struct(Name, usize) -> Self,
        serialize_tuple_variant(Name, u32; variant, usize) -> Self,
        serialize_struct_variant(Name, u32; variant, usize) -> Self
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Fallible {
        value.serialize(self)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: Name, value: &T) -> Fallible {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T>(self, _: Name, _: u32, variant: Name, value: &T) -> Fallible
    where
        T: Serialize + ?Sized,
    {
        self.names.insert(variant);
        value.serialize(self)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// Implements the traits for compound values. Each method adds a part, and its field name if it has
/// a `key`.
macro_rules! serialize_parts {
    ($($compound:ident { $($method:ident($($key:ident)?))* })*) => { $(
        impl ser::$compound for &mut Shape<'static> {
            type Ok = ();
            type Error = fmt::Error;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $($key: Name,)? value: &T) -> Fallible {
                $(self.names.insert($key);)?
                value.serialize(&mut **self)
            })*

            fn end(self) -> Fallible {
                Ok(())
            }
        }
    )* };
}

serialize_parts! {
    SerializeSeq { serialize_element() } SerializeTuple { serialize_element() }
    SerializeTupleStruct { serialize_field() } SerializeTupleVariant { serialize_field() }
    SerializeStruct { serialize_field(key) } SerializeStructVariant { serialize_field(key) }
    SerializeMap { serialize_key() serialize_value() }
}

/// Wraps each part of a deserialization, and notes what the type asks for.
struct Observed<'a, T> {
    inner: T,
    shape: &'a mut Shape<'static>,
}

/// Implements methods that pass their visitor on.
macro_rules! deserialize {
    // `method: type` adds the type.
    ($($method:ident: $type:ty),*) => { $(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
            self.shape.add(stringify!($type));
            self.inner.$method(visitor)
        }
    )* };
    // `method(arguments; names)` adds the names of the fields or variants, and observes the parts.
    ($($method:ident($($argument:ident: $type:ty),* $(; $names:ident)?)),*) => { $(
        fn $method<V: Visitor<'de>>(
            self, $($argument: $type,)* $($names: &'static [Name],)? visitor: V,
        ) -> Result<V::Value, Self::Error> {
            $(self.shape.names.extend($names);)?
            let visitor = Observed { inner: visitor, shape: self.shape };
            self.inner.$method($($argument,)* $($names,)? visitor)
        }
    )* };
    // These methods add nothing.
    (unobserved $($method:ident),*) => { $(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
            self.inner.$method(visitor)
        }
    )* };
}

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Observed<'_, D> {
    type Error = D::Error;

    deserialize! {
        deserialize_bool: bool, deserialize_char: char, deserialize_str: &str,
        deserialize_string: &str, deserialize_f32: f32, deserialize_f64: f64, deserialize_i8: i8,
        deserialize_i16: i16, deserialize_i32: i32, deserialize_i64: i64, deserialize_i128: i128,
        deserialize_u16: u16, deserialize_u32: u32, deserialize_u64: u64, deserialize_u128: u128
    }
    deserialize! {
        deserialize_option(), deserialize_unit(), deserialize_seq(), deserialize_map(),
        deserialize_unit_struct(name: Name), deserialize_newtype_struct(name: Name),
        deserialize_tuple(length: usize), deserialize_tuple_struct(name: Name, length: usize),
        deserialize_struct(name: Name; fields), deserialize_enum(name: Name; variants)
    }
    deserialize! {
        unobserved deserialize_u8, deserialize_bytes, deserialize_byte_buf, deserialize_any,
        deserialize_identifier, deserialize_ignored_any
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// Implements methods of `Visitor` that observe the part that they receive.
macro_rules! visit {
    ($($method:ident($part:ident)),*) => { $(
        fn $method<P: de::$part<'de>>(self, part: P) -> Result<V::Value, P::Error> {
            self.inner.$method(Observed { inner: part, shape: self.shape })
        }
    )* };
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Observed<'_, V> {
    type Value = V::Value;

    visit! {
        visit_some(Deserializer), visit_newtype_struct(Deserializer), visit_seq(SeqAccess),
        visit_map(MapAccess), visit_enum(EnumAccess)
    }

    fn visit_none<E: de::Error>(self) -> Result<V::Value, E> {
        self.inner.visit_none()
    }

    fn visit_unit<E: de::Error>(self) -> Result<V::Value, E> {
        self.inner.visit_unit()
    }

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.expecting(formatter)
    }
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for Observed<'_, S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<S::Value, D::Error> {
        self.inner.deserialize(Observed { inner: deserializer, shape: self.shape })
    }
}

/// Implements methods that observe the next element, key or value.
macro_rules! next {
    ($($method:ident -> $output:ty),*) => { $(
        fn $method<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<$output, A::Error> {
            self.inner.$method(Observed { inner: seed, shape: self.shape })
        }
    )* };
}

impl<'de, A: de::SeqAccess<'de>> de::SeqAccess<'de> for Observed<'_, A> {
    type Error = A::Error;

    next!(next_element_seed -> Option<S::Value>);
}

impl<'de, A: de::MapAccess<'de>> de::MapAccess<'de> for Observed<'_, A> {
    type Error = A::Error;

    next!(next_key_seed -> Option<S::Value>, next_value_seed -> S::Value);
}

impl<'a, 'de, A: de::EnumAccess<'de>> de::EnumAccess<'de> for Observed<'a, A> {
    type Error = A::Error;
    type Variant = Observed<'a, A::Variant>;

    fn variant_seed<S>(self, seed: S) -> Result<(S::Value, Self::Variant), A::Error>
    where
        S: DeserializeSeed<'de>,
    {
        let (value, variant) = self.inner.variant_seed(seed)?;
        Ok((value, Observed { inner: variant, shape: self.shape }))
    }
}

impl<'de, A: de::VariantAccess<'de>> de::VariantAccess<'de> for Observed<'_, A> {
    type Error = A::Error;

    deserialize!(tuple_variant(length: usize), struct_variant(; fields));

    fn unit_variant(self) -> Result<(), A::Error> {
        self.inner.unit_variant()
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, A::Error> {
        self.inner.newtype_variant_seed(Observed { inner: seed, shape: self.shape })
    }
}
