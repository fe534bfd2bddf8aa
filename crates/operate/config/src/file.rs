//! Reads the configuration file. Every error names the line.

use std::path::Path;

use toml::de::{DeString, DeTable, DeValue};
use toml::{Spanned, Value};

use super::error::ConfigError;
use super::key::Key;
use super::layer::{Layer, Source};
use super::settings::{CLUSTER, keys};
use super::value::read_value;
use beanpole_system::disk::read_small_file;
use beanpole_system::text::{NotText, decode};

/// The largest configuration file that is read, bytes.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The longest part of a line that an error shows, characters.
const SHOWN_CHARS_MAX: usize = 100;

/// The line of an error, from 1, and what is wrong there.
type Fault = (usize, String);

/// Reads a configuration file.
///
/// # Errors
///
/// [`ConfigError::File`], or [`ConfigError::Syntax`] with the line.
pub(super) fn read(path: &Path) -> Result<Layer, ConfigError> {
    let file = read_small_file(path, FILE_BYTES_MAX)
        .map_err(|source| ConfigError::File { path: path.to_owned(), source })?;
    let read = text_of(&file.bytes).and_then(|text| layer_of(&text, path));
    read.map_err(|(line, why)| ConfigError::Syntax { path: path.to_owned(), line, why })
}

fn layer_of(text: &str, path: &Path) -> Result<Layer, Fault> {
    let table = DeTable::parse(text).map_err(|error| syntax_fault(text, &error))?;
    let mut layer = Layer::default();
    let mut take = |table: Option<&str>, name: &Spanned<DeString<'_>>, value: &Spanned<_>| {
        let line = line_at(text, name.span().start);
        let read = setting(table, name.get_ref(), value.get_ref());
        let (key, value) = read.map_err(|why| (line, why))?;
        layer.check_alias(key, &value).map_err(|why| (line, why))?;
        layer.set(key.name, value, Source::File { path: path.to_owned(), line });
        Ok::<_, Fault>(())
    };
    let mut is_cluster = false;
    for (name, value) in table.get_ref() {
        match value.get_ref() {
            DeValue::Table(inner) if name.get_ref() == CLUSTER => {
                is_cluster = true;
                inner.iter().try_for_each(|(name, value)| take(Some(CLUSTER), name, value))?;
            }
            _ => take(None, name, value)?,
        }
    }
    // Also if the table is empty.
    layer.is_cluster |= is_cluster;
    Ok(layer)
}

/// Reads one setting.
fn setting(table: Option<&str>, name: &str, value: &DeValue<'_>) -> Result<(Key, Value), String> {
    let full = table.map_or_else(|| name.to_owned(), |table| format!("{table}.{name}"));
    let Some(key) = keys().find(|key| key.names().contains(&full.as_str())) else {
        return Err(unknown_key(table, name));
    };
    let Key { name, kind, .. } = key;
    let (typed, is_text) = match value {
        DeValue::String(text) => (text.to_string(), true),
        DeValue::Integer(number) => {
            let digits = i128::from_str_radix(number.as_str(), number.radix());
            (digits.map_or_else(|_| number.to_string(), |digits| digits.to_string()), false)
        }
        DeValue::Float(number) => (number.as_str().to_owned(), false),
        DeValue::Boolean(value) => (value.to_string(), false),
        other => return Err(format!("{name} has the wrong type: {}", other.type_str())),
    };
    let refused = |why: String| format!("invalid {name} {typed:?}: {why}");
    if kind.is_text() && !is_text {
        return Err(refused("expected a quoted string".to_owned()));
    }
    read_value(kind, &typed).map(|value| (key, value)).map_err(refused)
}

/// The error for an unknown key, with the one that was probably meant.
fn unknown_key(table: Option<&str>, name: &str) -> String {
    let alike = name.to_lowercase().replace('-', "_");
    let named =
        |key: &'static str| key.split_once('.').map_or((None, key), |(it, key)| (Some(it), key));
    let there = keys().map(|key| named(key.name));
    let place = |table: Option<&str>| match table {
        Some(table) => format!("in the table [{table}]"),
        None => "at the top level".to_owned(),
    };
    let advice = if there.clone().any(|key| key == (table, alike.as_str())) {
        format!("did you mean {alike}?")
    } else if let Some((other, _)) = there.clone().find(|(_, key)| *key == alike) {
        format!("{alike} belongs {}", place(other))
    } else {
        let keys = there.filter(|(of, _)| *of == table).map(|(_, key)| key);
        format!("expected one of {}", keys.collect::<Vec<_>>().join(", "))
    };
    format!("unknown key {name} {}; {advice}", place(table))
}

/// The error for text that is not TOML.
fn syntax_fault(text: &str, error: &toml::de::Error) -> Fault {
    let line = line_at(text, error.span().map_or(0, |span| span.start));
    let shown = line_shown(text, line);
    let why = format!("cannot parse {shown:?}: {}", error.message().replace('\n', ", "));
    (line, why + &pasted_character(text, line).unwrap_or_default())
}

/// Names a character from a web page or a word processor, which makes a line invalid although it looks right. The result
/// continues the error for that line.
pub(super) fn pasted_character(text: &str, line: usize) -> Option<String> {
    let before_comment = text.split('\n').nth(line - 1)?.split('#').next()?;
    before_comment.chars().zip(1..).find_map(|(character, column): (char, usize)| {
        let (what, fix) = match character {
            '\u{A0}' | '\u{202F}' => ("a non-breaking space", "replace it with a plain space"),
            '\u{2000}'..='\u{200A}' | '\u{3000}' => {
                ("a typographic space", "replace it with a plain space")
            }
            '\u{200B}'..='\u{200F}' | '\u{2060}' | '\u{FEFF}' => {
                ("an invisible character", "delete it")
            }
            '“' | '”' | '„' | '‘' | '’' => {
                ("a typographic quote", "replace it with a plain quote")
            }
            _ => return None,
        };
        Some(format!(" (column {column} has {what}: {fix})"))
    })
}

/// The text of a file.
fn text_of(bytes: &[u8]) -> Result<String, Fault> {
    decode(bytes).map_err(|error| match error {
        NotText::Utf16 => (1, "invalid UTF-16: save the file as UTF-8".to_owned()),
        NotText::Utf8(text) => {
            let valid = bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid());
            let line = line_at(valid, valid.len());
            (line, format!("{:?} is not UTF-8: save the file as UTF-8", line_shown(&text, line)))
        }
    })
}

/// The number of the line at a place in the text, from 1.
fn line_at(text: &str, index: usize) -> usize {
    text.bytes().take(index).filter(|byte| *byte == b'\n').count() + 1
}

fn line_shown(text: &str, line: usize) -> String {
    let line = text.split('\n').nth(line - 1).unwrap_or_default();
    line.trim().chars().take(SHOWN_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::super::settings::Settings;
    use super::*;

    fn read(bytes: &[u8]) -> Result<Settings, Fault> {
        let layer = text_of(bytes).and_then(|text| layer_of(&text, "file".as_ref()));
        layer.map(|layer| layer.settings())
    }

    #[test]
    fn a_file_is_read_as_editors_save_it() {
        let text = "# für\nport = 7\nlisten = 'ü'\n";
        let expected = read(text.as_bytes()).expect("it is TOML");
        assert_eq!((expected.port, expected.listen.as_deref()), (Some(7), Some("ü")));
        let units = || text.encode_utf16();
        let forms = [
            [&b"\xEF\xBB\xBF"[..], text.as_bytes()].concat(),
            text.replace('\n', "\r\n").into_bytes(),
            [0xFEFF].into_iter().chain(units()).flat_map(u16::to_le_bytes).collect(),
            [0xFEFF].into_iter().chain(units()).flat_map(u16::to_be_bytes).collect(),
        ];
        for form in forms {
            assert_eq!(read(&form).as_ref(), Ok(&expected), "{form:?}");
        }
    }

    #[test]
    fn values_are_read_as_people_write_them() {
        let text = "memory = \"256M\"\njob_size_max = '64k'\nport = \"7\"\nmust_exist = \"yes\"\n\
                    log_format = 'JSON'\nsegment_size_max = 0x100_000\n[cluster]\nlease_ms = '3s'\n";
        let read = read(text.as_bytes()).expect("all of them have a meaning");
        assert_eq!((read.memory, read.job_size_max), (Some(256 << 20), Some(64 << 10)));
        assert_eq!((read.port, read.must_exist), (Some(7), true));
        assert_eq!(read.segment_size_max, Some(1 << 20));
        assert_eq!(read.cluster.and_then(|cluster| cluster.lease_ms), Some(3000));
    }

    #[test]
    fn errors_name_the_line_the_key_and_the_cause() {
        let cases: [(&[u8], usize, &str); 21] = [
            (b"\nmemory = 256M", 2, "cannot parse \"memory = 256M\": string values must be quoted"),
            (b"listen = 127.0.0.1 # all", 1, "cannot parse \"listen = 127.0.0.1 # all\": "),
            (b"data_dir = /srv/q", 1, "string values must be quoted"),
            (b"must_exist = True", 1, "expected `true`"),
            ("listen = “::1”".as_bytes(), 1, "column 10 has a typographic quote"),
            (b"port = 1\nport=2 # x", 2, "duplicate key"),
            (b"port: 1", 1, "cannot parse \"port: 1\": "),
            (b"port = 1\n# f\xFCr", 2, "is not UTF-8: save the file as UTF-8"),
            (b"data_dir = '/srv/b\xFCcher'", 1, "data_dir = '/srv/b\u{FFFD}cher'"),
            (b"# \xEF\xBF\xBD\n# f\xFCr", 2, "is not UTF-8"),
            (b"\xFF\xFEp", 1, "invalid UTF-16"),
            (b"port = 70000", 1, "invalid port \"70000\": the maximum is 65535"),
            (b"memory = 99999999999999999999", 1, "the maximum is 9223372036854775807"),
            (b"memory = 2.5", 1, "invalid memory \"2.5\": expected a whole number"),
            (b"user = 1000", 1, "invalid user \"1000\": expected a quoted string"),
            (b"log_format = 'prose'", 1, "invalid log_format \"prose\": unknown variant"),
            (b"listen = ['::1']", 1, "listen has the wrong type: array"),
            (b"data_dir = '~/q'", 1, "invalid data_dir \"~/q\": only a shell"),
            (
                b"Data-Dir = '/q'",
                1,
                "unknown key Data-Dir at the top level; did you mean data_dir?",
            ),
            (b"[cluster]\nport = 1", 2, "in the table [cluster]; port belongs at the top level"),
            (b"prot = 1", 1, "expected one of data_dir, in_memory, "),
        ];
        for (bytes, line, words) in cases {
            let (at, why) = read(bytes).expect_err(words);
            assert!(at == line && why.contains(words), "line {at}: {why}, not {words}");
        }
    }
}
