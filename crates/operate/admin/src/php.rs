//! Parses the output of PHP's `serialize`. It is untrusted, so no count is believed and no reference is followed.

/// The longest input, bytes. A value takes at least two, so this also bounds the tree.
const INPUT_BYTES_MAX: usize = 256 << 10;

/// The deepest nesting.
const DEPTH_MAX: usize = 64;

/// A PHP value. Its strings need not be UTF-8.
#[derive(Debug, PartialEq, Eq)]
pub enum Value<'a> {
    /// `null`, a boolean or a number.
    Scalar(&'a str),
    /// A string.
    Text(&'a [u8]),
    /// The keys and values of an array.
    Array(Vec<(Self, Self)>),
    /// A class and its properties, whose names do not show their visibility.
    Object(&'a [u8], Vec<(Self, Self)>),
    /// A class that implements `Serializable`, and its data.
    Custom(&'a [u8], &'a [u8]),
    /// A case of an enum, as `Class:Case`.
    Case(&'a [u8]),
    /// The number of an earlier value.
    Reference(&'a str),
}

impl<'a> Value<'a> {
    /// `None` unless the input is one value of at most 256 KiB and 64 levels.
    pub fn parse(input: &'a [u8]) -> Option<Self> {
        if input.len() > INPUT_BYTES_MAX {
            return None;
        }
        let mut reader = Reader { rest: input };
        reader.value(DEPTH_MAX).filter(|_| reader.rest.trim_ascii().is_empty())
    }

    pub(crate) fn property(&self, name: &str) -> Option<&Self> {
        let Self::Object(_, properties) = self else { return None };
        properties
            .iter()
            .find(|(key, _)| *key == Value::Text(name.as_bytes()))
            .map(|(_, value)| value)
    }
}

struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    fn value(&mut self, depth: usize) -> Option<Value<'a>> {
        let depth = depth.checked_sub(1)?;
        let (kind, rest) = self.rest.split_first()?;
        self.rest = rest;
        let value = match kind {
            b'N' => Value::Scalar("null"),
            b'b' => match self.field()? {
                "0" => Value::Scalar("false"),
                "1" => Value::Scalar("true"),
                _ => return None,
            },
            b'i' | b'd' => Value::Scalar(self.field()?),
            b's' => Value::Text(self.text()?),
            b'a' => Value::Array(self.pairs(depth)?),
            b'O' => Value::Object(self.text()?, self.pairs(depth)?),
            b'C' => Value::Custom(self.text()?, self.counted(b'{', b'}')?),
            b'E' => Value::Case(self.text()?),
            b'r' | b'R' => Value::Reference(self.field()?),
            _ => return None,
        };
        if matches!(kind, b'N' | b's' | b'E') {
            self.expect(b";")?;
        }
        Some(value)
    }

    /// Reads `:COUNT:{KEY VALUE ..}`.
    fn pairs(&mut self, depth: usize) -> Option<Vec<(Value<'a>, Value<'a>)>> {
        let count = self.number()?;
        self.expect(b"{")?;
        let mut pairs = Vec::new();
        for _ in 0..count {
            let key = match (*self.rest.first()?, self.value(depth)?) {
                (b'i', index) => index,
                (_, Value::Text(name)) => Value::Text(without_visibility(name).unwrap_or(name)),
                _ => return None,
            };
            pairs.push((key, self.value(depth)?));
        }
        self.expect(b"}")?;
        Some(pairs)
    }

    /// Reads `:LENGTH:"TEXT"`.
    fn text(&mut self) -> Option<&'a [u8]> {
        self.counted(b'"', b'"')
    }

    fn counted(&mut self, open: u8, close: u8) -> Option<&'a [u8]> {
        let length: usize = self.number()?;
        self.expect(&[open])?;
        let (text, rest) = self.rest.split_at_checked(length)?;
        self.rest = rest;
        self.expect(&[close])?;
        Some(text)
    }

    /// Reads `:NUMBER:`.
    fn number(&mut self) -> Option<usize> {
        self.until(b':')?.parse().ok()
    }

    /// Reads `:NUMBER;`.
    fn field(&mut self) -> Option<&'a str> {
        let is_of_number = |byte: u8| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte);
        self.until(b';').filter(|field| !field.is_empty() && field.bytes().all(is_of_number))
    }

    fn until(&mut self, end: u8) -> Option<&'a str> {
        self.expect(b":")?;
        let length = self.rest.iter().position(|byte| *byte == end)?;
        let field = str::from_utf8(&self.rest[..length]).ok()?;
        self.rest = &self.rest[length + 1..];
        Some(field)
    }

    fn expect(&mut self, text: &[u8]) -> Option<()> {
        self.rest = self.rest.strip_prefix(text)?;
        Some(())
    }
}

/// The name of a property that is not public begins with its class, or `*`, between NUL bytes.
fn without_visibility(name: &[u8]) -> Option<&[u8]> {
    name.strip_prefix(b"\0")?.splitn(2, |byte| *byte == 0).nth(1)
}
