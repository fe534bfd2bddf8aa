//! Changes settings in a TOML file that a person has written, and keeps its comments, order and line ends.

use toml_edit::{Document, DocumentMut, Item, Table, TableLike, TomlError, Value};

/// Changes to a file with top-level settings and at most one table.
pub(crate) struct Edit<'a> {
    /// Top-level settings that become comments, which keeps the comments around them.
    pub(crate) disabled: &'a [&'a str],
    /// Top-level settings. New ones follow the existing ones.
    pub(crate) settings: Vec<(&'a str, Value)>,
    /// The comment above the new ones.
    pub(crate) heading: &'a str,
    /// The name of the table, which is added if it is missing, and its settings.
    pub(crate) table: (&'a str, Vec<(&'a str, Value)>),
}

impl Edit<'_> {
    /// Returns the changed text. Settings that are commented out stay in their table, so that they can be enabled.
    pub(crate) fn apply(self, text: &str) -> Result<String, TomlError> {
        let mut document: DocumentMut = comment_out(text, self.disabled)?.parse()?;
        let (name, table_settings) = self.table;
        let mut above = match document.get(name).is_some_and(Item::is_table_like) {
            true => String::new(),
            false => add_table(&mut document, name),
        };
        set_all(document[name].as_table_like_mut().expect("it was added"), table_settings);

        let mut keys = self.settings.iter().map(|(key, _)| *key);
        let first_new = keys.find(|key| !document.contains_key(key));
        if first_new.is_some() && !text.contains(self.heading) {
            let is_separate = text.is_empty() || above.ends_with("\n\n") || above == "\n";
            above += &format!("{}# {}\n", if is_separate { "" } else { "\n" }, self.heading);
        }
        set_all(document.as_table_mut(), self.settings);
        if let Some(mut key) = first_new.and_then(|key| document.key_mut(key)) {
            key.leaf_decor_mut().set_prefix(above);
        } else if let Some(decor) = document[name].as_table_mut().map(Table::decor_mut) {
            decor.set_prefix(above + decor.prefix().and_then(|it| it.as_str()).unwrap_or_default());
        }

        let edited = document.to_string().replace("\r\n", "\n");
        Ok(if text.contains("\r\n") { edited.replace('\n', "\r\n") } else { edited })
    }
}

fn comment_out(text: &str, keys: &[&str]) -> Result<String, TomlError> {
    let document = Document::parse(text)?;
    let span = |name: &&str| {
        let (key, item) = document.get_key_value(name)?;
        Some(key.span()?.start..item.as_value()?.span()?.end)
    };
    let spans: Vec<_> = keys.iter().filter_map(span).collect();
    let (mut edited, mut start) = (String::new(), 0);
    for line in text.split_inclusive('\n') {
        let end = start + line.len();
        if spans.iter().any(|span| span.start < end && start < span.end) {
            edited.push('#');
        }
        edited.push_str(line);
        start = end;
    }
    Ok(edited)
}

/// Adds a table at the end, with the comments of its commented-out version if there is one. Removes and returns the
/// other comments at the end of the file, which must stay above the table.
fn add_table(document: &mut DocumentMut, name: &str) -> String {
    let trailing = document.trailing().as_str().unwrap_or_default();
    let mut trailing: String = trailing.lines().map(|line| format!("{line}\n")).collect();
    let found = cut_table(&mut trailing, name).or_else(|| {
        document.iter_mut().find_map(|(mut key, _)| {
            let mut comments = key.leaf_decor().prefix()?.as_str()?.to_owned();
            let found = cut_table(&mut comments, name)?;
            key.leaf_decor_mut().set_prefix(comments);
            Some(found)
        })
    });
    let (table, comments) = found.unwrap_or_default();
    document.insert(name, Item::Table(table));
    document.set_trailing(comments);
    trailing
}

/// Cuts a commented-out table from `comments`: from the paragraph of its header to its last commented-out setting.
/// Returns the empty table, and the comments below its header.
fn cut_table(comments: &mut String, name: &str) -> Option<(Table, String)> {
    let enabled =
        |line: &str| line.trim_start_matches(['#', ' ', '\t']).parse::<DocumentMut>().ok();
    let lines: Vec<&str> = comments.split_inclusive('\n').collect();
    let table_in =
        |line: &str| enabled(line)?.get(name)?.as_table().filter(|it| it.is_empty()).cloned();
    let (header, mut table) =
        lines.iter().enumerate().find_map(|(at, line)| Some((at, table_in(line)?)))?;
    let start = lines[..header].iter().rposition(|it| it.trim().is_empty()).map_or(0, |at| at + 1);
    let end = 1 + lines.iter().rposition(|it| enabled(it).is_some_and(|it| !it.is_empty()))?;
    table.decor_mut().set_prefix(format!("\n{}", lines[start..header].concat()));
    let below = lines[header + 1..end].concat();
    *comments = [&lines[..start], &lines[end..]].concat().concat();
    Some((table, below))
}

fn set_all(table: &mut dyn TableLike, settings: Vec<(&str, Value)>) {
    for (key, mut value) in settings {
        // `insert` would drop the comments above and behind an existing setting.
        match table.get_mut(key).and_then(Item::as_value_mut) {
            Some(old) => {
                *value.decor_mut() = old.decor().clone();
                *old = value;
            }
            None => drop(table.insert(key, Item::Value(value))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PACKAGED: &str = include_str!("../../../../packaging/config.toml");

    fn edited(text: &str) -> String {
        let edit = Edit {
            disabled: &["port"],
            settings: vec![("listen", "new".into()), ("tokens", "t".into())],
            heading: "Added.",
            table: ("cluster", vec![("address", "a".into())]),
        };
        edit.apply(text).unwrap()
    }

    #[test]
    fn comments_order_and_line_ends_are_kept() {
        let before = "# Ours.\nmemory = '1G' # see the ticket\n\n# Old port.\n  port = 1 # why\n\
                      # Clients.\nlisten = 'old' # local\n#verbose = 0\n";
        let after = "# Ours.\nmemory = '1G' # see the ticket\n\n# Old port.\n#  port = 1 # why\n\
                     # Clients.\nlisten = \"new\" # local\n#verbose = 0\n\n# Added.\ntokens = \"t\"\n\n\
                     [cluster]\naddress = \"a\"\n";
        assert_eq!(edited(before), after);
        assert_eq!(edited(after), after);
        assert_eq!(edited(&before.replace('\n', "\r\n")), after.replace('\n', "\r\n"));
    }

    #[test]
    fn added_settings_follow_the_comments_under_one_heading() {
        let added = "# Added.\nlisten = \"new\"\ntokens = \"t\"\n\n[cluster]\naddress = \"a\"\n";
        assert_eq!(edited(""), added);
        assert_eq!(edited("# Ours."), format!("# Ours.\n\n{added}"));
        assert_eq!(edited(&added.replace("tokens = \"t\"\n", "")), added);
    }

    #[test]
    fn settings_that_are_commented_out_stay_in_their_table() {
        for before in [
            PACKAGED,
            &format!("{PACKAGED}# Ours.\nverbose = 1\n"),
            "#memory = 1\n#[cluster] # for later\n#lease_ms = 5000\n",
            "listen = 'a'\ntokens = 'b'\n#memory = 1\n\n# [cluster]\n#lease_ms = 5000",
        ] {
            let text = edited(before);
            let enabled = text.replace("#memory", "memory").replace("#lease_ms", "lease_ms");
            let table: toml::Table = enabled.parse().unwrap();
            assert!(table.contains_key("memory"), "{text}");
            assert!(table["cluster"].get("lease_ms").is_some(), "{text}");
            for kept in ["# Ours.\nverbose = 1", "[cluster] # for later", "# With this table"] {
                assert_eq!(text.contains(kept), before.contains(kept), "{text}");
            }
        }
    }

    #[test]
    fn odd_but_valid_files_stay_valid() {
        for text in [
            "port = 1",
            "\"port\" = \"\"\"\n1\"\"\"\n",
            "cluster = { lease_ms = 1 }",
            "cluster.lease_ms = 1",
            "#cluster.lease_ms = 1\n#cluster = { lease_ms = 1 }\n#[cluster.more]\n",
            "[cluster]\nport = 2 # no line end",
        ] {
            let table: toml::Table = edited(text).parse().unwrap();
            assert_eq!(table["cluster"]["address"].as_str(), Some("a"), "{text}");
            assert!(table["cluster"].get("lease_ms").is_none() || !text.starts_with('#'), "{text}");
            assert!(table.contains_key("tokens") && !table.contains_key("port"), "{text}");
        }
    }
}
