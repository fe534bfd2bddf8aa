//! Shows the output of PHP's `serialize` with one value a line.

use beanpole_admin::php::Value;

use super::outline::Outline;

/// A body as indented text; `None` if it is not from `serialize`, or has a single number in it.
pub(super) fn readable(body: &[u8]) -> Option<String> {
    if !matches!(body.first()?, b'a' | b'O' | b'C' | b's') {
        return None;
    }
    let mut outline = Outline::default();
    write(&Value::parse(body)?, &mut outline)?;
    Some(outline.into_text())
}

fn write(value: &Value<'_>, outline: &mut Outline) -> Option<()> {
    let lossy = String::from_utf8_lossy;
    match value {
        Value::Scalar(text) => outline.add(text),
        Value::Text(text) => outline.add(&format!("\"{}\"", lossy(text))),
        Value::Array(pairs) => write_pairs(pairs, outline)?,
        Value::Object(class, pairs) => {
            outline.add(&format!("{} ", lossy(class)));
            write_pairs(pairs, outline)?;
        }
        Value::Custom(class, data) => outline.add(&format!("{} \"{}\"", lossy(class), lossy(data))),
        Value::Case(name) => outline.add(&lossy(name)),
        Value::Reference(number) => outline.add(&format!("value {number} again")),
    }
    Some(())
}

fn write_pairs(pairs: &[(Value<'_>, Value<'_>)], outline: &mut Outline) -> Option<()> {
    if pairs.is_empty() {
        outline.add("[]");
        return Some(());
    }
    outline.open("[")?;
    for (at, (key, value)) in pairs.iter().enumerate() {
        if at > 0 {
            outline.next_line()?;
        }
        write(key, outline)?;
        outline.add(" => ");
        write(value, outline)?;
    }
    outline.close("]")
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
