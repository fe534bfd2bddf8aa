//! Which variants occur in postcard bytes: an enum that has one more than the golden file is
//! noticed, wherever it stands in a value.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde::de::value::Error;
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error as _, IntoDeserializer, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};

type Result<T> = std::result::Result<T, Error>;

/// The enums that were come across while bytes were read, and which of their variants.
#[derive(Default)]
pub struct Variants(BTreeMap<(&'static str, &'static [&'static str]), BTreeSet<usize>>);

impl Variants {
    /// Reads bytes that a `T` was written as.
    ///
    /// # Panics
    ///
    /// When they are none, or more.
    pub fn read<'de, T: Deserialize<'de>>(&mut self, bytes: &'de [u8]) {
        let mut reader = Reader { bytes, found: self };
        let read = T::deserialize(&mut reader).map(drop);
        assert!(read.is_ok() && reader.bytes.is_empty(), "{read:?}, {} left", reader.bytes.len());
    }

    /// # Panics
    ///
    /// When a variant did not occur.
    pub fn assert_complete(&self) {
        assert!(!self.0.is_empty(), "no enum was read");
        for ((name, variants), found) in &self.0 {
            let missing: Vec<_> = (0..variants.len()).filter(|at| !found.contains(at)).collect();
            let missing: Vec<_> = missing.into_iter().map(|at| variants[at]).collect();
            assert!(
                missing.is_empty(),
                "no golden bytes have these variants of {name}: {missing:?}"
            );
        }
    }
}

/// Reads postcard: numbers as varints, lengths before what is counted, variants by their position.
struct Reader<'a, 'de> {
    bytes: &'de [u8],
    found: &'a mut Variants,
}

impl<'de> Reader<'_, 'de> {
    fn take(&mut self, count: usize) -> Result<&'de [u8]> {
        let (taken, rest) =
            self.bytes.split_at_checked(count).ok_or_else(|| Error::custom("too short"))?;
        self.bytes = rest;
        Ok(taken)
    }

    fn byte(&mut self) -> Result<u8> {
        Ok(self.take(1)?[0])
    }

    fn flag(&mut self) -> Result<bool> {
        Ok(self.byte()? == 1)
    }

    fn number<T: TryFrom<u128>>(&mut self) -> Result<T> {
        let (mut number, mut shift) = (0, 0);
        loop {
            let byte = self.byte()?;
            number |= u128::from(byte & 0x7f) << shift;
            shift += 7;
            if byte < 0x80 {
                return T::try_from(number).map_err(|_| Error::custom("a number is too great"));
            }
        }
    }

    fn counted(&mut self) -> Result<&'de [u8]> {
        let count = self.number()?;
        self.take(count)
    }

    fn text(&mut self) -> Result<&'de str> {
        std::str::from_utf8(self.counted()?).map_err(Error::custom)
    }
}

macro_rules! read_by {
    ($($method:ident: $visit:ident($read:ident),)*) => {
        $(fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            visitor.$visit(self.$read()?)
        })*
    };
}

macro_rules! never_stored {
    ($($method:ident)*) => {
        $(fn $method<V: Visitor<'de>>(self, _: V) -> Result<V::Value> {
            Err(Error::custom(concat!(stringify!($method), ": no type that is stored needs it")))
        })*
    };
}

impl<'de> Deserializer<'de> for &mut Reader<'_, 'de> {
    type Error = Error;

    read_by! {
        deserialize_bool: visit_bool(flag),
        deserialize_u8: visit_u8(byte),
        deserialize_u16: visit_u16(number),
        deserialize_u32: visit_u32(number),
        deserialize_u64: visit_u64(number),
        deserialize_u128: visit_u128(number),
        deserialize_str: visit_borrowed_str(text),
        deserialize_string: visit_borrowed_str(text),
        deserialize_bytes: visit_borrowed_bytes(counted),
        deserialize_byte_buf: visit_borrowed_bytes(counted),
    }

    never_stored! {
        deserialize_any deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_f32
        deserialize_f64 deserialize_char deserialize_identifier deserialize_ignored_any
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.flag()? { visitor.visit_some(self) } else { visitor.visit_none() }
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value> {
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let left = self.number()?;
        visitor.visit_seq(Items { reader: self, left })
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, left: usize, visitor: V) -> Result<V::Value> {
        visitor.visit_seq(Items { reader: self, left })
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &str,
        left: usize,
        visitor: V,
    ) -> Result<V::Value> {
        self.deserialize_tuple(left, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let left = self.number()?;
        visitor.visit_map(Items { reader: self, left })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        fields: &[&str],
        visitor: V,
    ) -> Result<V::Value> {
        self.deserialize_tuple(fields.len(), visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        let at: u32 = self.number()?;
        self.found.0.entry((name, variants)).or_default().insert(at as usize);
        visitor.visit_enum(Chosen { reader: self, at })
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// What is left of a list, a map, a struct or a tuple.
struct Items<'r, 'a, 'de> {
    reader: &'r mut Reader<'a, 'de>,
    left: usize,
}

impl<'de> SeqAccess<'de> for Items<'_, '_, 'de> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let Some(left) = self.left.checked_sub(1) else { return Ok(None) };
        self.left = left;
        seed.deserialize(&mut *self.reader).map(Some)
    }
}

impl<'de> MapAccess<'de> for Items<'_, '_, 'de> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        seed.deserialize(&mut *self.reader)
    }
}

/// A variant of which the position was read.
struct Chosen<'r, 'a, 'de> {
    reader: &'r mut Reader<'a, 'de>,
    at: u32,
}

impl<'de> EnumAccess<'de> for Chosen<'_, '_, 'de> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self)> {
        let variant = seed.deserialize(IntoDeserializer::<Error>::into_deserializer(self.at))?;
        Ok((variant, self))
    }
}

impl<'de> VariantAccess<'de> for Chosen<'_, '_, 'de> {
    type Error = Error;

    fn unit_variant(self) -> Result<()> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value> {
        seed.deserialize(self.reader)
    }

    fn tuple_variant<V: Visitor<'de>>(self, count: usize, visitor: V) -> Result<V::Value> {
        self.reader.deserialize_tuple(count, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: &[&str], visitor: V) -> Result<V::Value> {
        self.reader.deserialize_tuple(fields.len(), visitor)
    }
}
