//! Reads what PHP's `serialize` has written, as frameworks put it into jobs.

use super::outline::Outline;

/// The deepest nesting that is read.
const DEPTH_MAX: usize = 64;

/// A body as indented text; `None` if it is not from `serialize`, or has a single number in it.
pub(super) fn readable(body: &[u8]) -> Option<String> {
    if !matches!(body.first()?, b'a' | b'O' | b'C' | b's') {
        return None;
    }
    let mut reader = Reader { rest: body, outline: Outline::default() };
    reader.value(DEPTH_MAX)?;
    reader.rest.trim_ascii().is_empty().then(|| reader.outline.into_text())
}

struct Reader<'a> {
    rest: &'a [u8],
    outline: Outline,
}

impl<'a> Reader<'a> {
    /// Reads a value and writes it.
    fn value(&mut self, depth: usize) -> Option<()> {
        let depth = depth.checked_sub(1)?;
        let (kind, rest) = self.rest.split_first()?;
        self.rest = rest;
        match kind {
            b'N' => {
                self.expect(b";")?;
                self.outline.add("null");
            }
            b'b' => match self.field()? {
                "0" => self.outline.add("false"),
                "1" => self.outline.add("true"),
                _ => return None,
            },
            b'i' | b'd' => {
                let number = self.field()?;
                self.outline.add(number);
            }
            b's' => {
                let text = self.text()?;
                self.expect(b";")?;
                self.quote(text);
            }
            b'a' => self.pairs(depth)?,
            b'O' => {
                self.name()?;
                self.pairs(depth)?;
            }
            b'C' => {
                self.name()?;
                let own = self.counted(b'{', b'}')?;
                self.quote(own);
            }
            b'E' => {
                self.name()?;
                self.expect(b";")?;
            }
            b'r' | b'R' => {
                let number = self.field()?;
                self.outline.add("value ");
                self.outline.add(number);
                self.outline.add(" again");
            }
            _ => return None,
        }
        Some(())
    }

    /// Reads `:COUNT:{KEY VALUE ..}`.
    fn pairs(&mut self, depth: usize) -> Option<()> {
        let count: usize = self.number()?;
        self.expect(b"{")?;
        if count == 0 {
            self.outline.add("[]");
            return self.expect(b"}");
        }
        self.outline.open("[")?;
        for at in 0..count {
            if at > 0 {
                self.outline.next_line()?;
            }
            match self.rest.first()? {
                b'i' | b's' => self.value(depth)?,
                _ => return None,
            }
            self.outline.add(" => ");
            self.value(depth)?;
        }
        self.expect(b"}")?;
        self.outline.close("]")
    }

    /// Reads the name of a class, and writes it.
    fn name(&mut self) -> Option<()> {
        let name = self.text()?;
        self.outline.add(&String::from_utf8_lossy(name));
        self.outline.add(" ");
        Some(())
    }

    /// Writes a string. A property that is not public has the name of its class, or `*`, between zeros before its
    /// own.
    fn quote(&mut self, text: &[u8]) {
        let own = text.strip_prefix(b"\0").and_then(|text| {
            let end = text.iter().position(|byte| *byte == 0)?;
            Some(&text[end + 1..])
        });
        self.outline.add("\"");
        self.outline.add(&String::from_utf8_lossy(own.unwrap_or(text)));
        self.outline.add("\"");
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn serialized_data_is_readable() {
        let body = b"O:8:\"App\\Mail\":4:{s:2:\"to\";s:5:\"a\"b;c\";s:8:\"\0*\0tries\";i:3;\
            s:14:\"\0App\\Mail\0late\";b:1;s:4:\"data\";a:3:{i:0;N;i:1;d:0.5;i:2;a:0:{}}}";
        let text = readable(body).expect("PHP writes this");
        assert_eq!(
            text,
            "App\\Mail [\n  \"to\" => \"a\"b;c\"\n  \"tries\" => 3\n  \"late\" => true\n  \"data\" => [\n    \
             0 => null\n    1 => 0.5\n    2 => []\n  ]\n]"
        );
    }

    #[test]
    fn other_and_cut_data_is_refused() {
        let whole = b"a:2:{i:0;s:3:\"abc\";i:1;E:8:\"Suit:Red\";}";
        assert!(readable(whole).is_some());
        for length in 0..whole.len() {
            assert_eq!(readable(&whole[..length]), None, "{length} bytes");
        }
        let deep = format!("{}{}", "a:1:{i:0;".repeat(100), "}".repeat(100));
        for body in [
            "i:1;",
            "hello",
            "a:9999999999999:{}",
            "s:18446744073709551615:\"a\";",
            "a:1:{N;N;}",
            &deep,
        ] {
            assert_eq!(readable(body.as_bytes()), None, "{body}");
        }
    }
}
