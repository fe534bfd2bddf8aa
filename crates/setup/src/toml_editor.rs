//! Changes settings in a TOML file that a person has written, and keeps its comments and order.

use toml_edit::{Document, DocumentMut, Item, Table, TableLike, TomlError, Value};

/// A parsed file with top-level settings and at most one table.
pub(crate) struct TomlEditor(DocumentMut);

impl TomlEditor {
    /// Parses `text`. The top-level settings in `disabled` become comments, which keeps the comments around them.
    pub(crate) fn parse(text: &str, disabled: &[&str]) -> Result<Self, TomlError> {
        let original = Document::parse(text)?;
        let span = |name: &&str| {
            let (key, item) = original.get_key_value(name)?;
            Some(key.span()?.start..item.as_value()?.span()?.end)
        };
        let spans: Vec<_> = disabled.iter().filter_map(span).collect();
        let (mut edited, mut start) = (String::new(), 0);
        for line in text.split_inclusive('\n') {
            let end = start + line.len();
            if spans.iter().any(|span| span.start < end && start < span.end) {
                edited.push('#');
            }
            edited.push_str(line);
            start = end;
        }
        edited.parse().map(Self)
    }

    pub(crate) fn contains(&self, key: &str) -> bool {
        self.0.contains_key(key)
    }

    /// Sets top-level settings. New ones follow the existing ones, below the comment `heading`.
    pub(crate) fn set(&mut self, settings: Vec<(&str, Value)>, heading: &str) {
        let separator = if self.0.is_empty() { "" } else { "\n" };
        let first_new = settings.iter().map(|(key, _)| *key).find(|key| !self.contains(key));
        set_all(self.0.as_table_mut(), settings);
        if let Some(mut key) = first_new.and_then(|key| self.0.key_mut(key)) {
            key.leaf_decor_mut().set_prefix(format!("{separator}# {heading}\n"));
        }
    }

    /// Sets settings in the table `name`, which is added if it is missing.
    pub(crate) fn set_in(&mut self, name: &str, settings: Vec<(&str, Value)>) {
        if !self.0.get(name).is_some_and(Item::is_table_like) {
            self.add_table(name);
        }
        set_all(self.0[name].as_table_like_mut().expect("the table was just added"), settings);
    }

    /// Comments at the end of the file stay above the new table, or a commented-out setting would land in the table
    /// when someone enables it. If they contain the table's own header, the table takes that place.
    fn add_table(&mut self, name: &str) {
        let comments = self.0.trailing().as_str().unwrap_or_default().to_owned();
        let header = format!("[{name}]");
        let mut lines = comments.lines();
        let is_header = |line: &str| line.trim().trim_start_matches('#').trim_start() == header;
        let as_line = |line: &str| format!("{line}\n");
        let above: String = lines.by_ref().take_while(|it| !is_header(it)).map(as_line).collect();
        let mut table = Table::new();
        table.decor_mut().set_prefix(if above.is_empty() { "\n".to_owned() } else { above });
        self.0.set_trailing(lines.map(as_line).collect::<String>());
        self.0.insert(name, Item::Table(table));
    }

    pub(crate) fn into_text(self) -> String {
        self.0.to_string()
    }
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

    fn edited(text: &str) -> String {
        let mut editor = TomlEditor::parse(text, &["port"]).unwrap();
        editor.set(vec![("listen", "new".into()), ("tokens", "t".into())], "Added.");
        editor.set_in("cluster", vec![("address", "a".into())]);
        editor.into_text()
    }

    #[test]
    fn comments_and_order_are_kept() {
        let before = "# Ours.\nmemory = '1G' # see the ticket\n\n# Old port.\n  port = 1 # why\n\
                      # Clients.\nlisten = 'old' # local\n#verbose = 0\n";
        let after = "# Ours.\nmemory = '1G' # see the ticket\n\n# Old port.\n#  port = 1 # why\n\
                     # Clients.\nlisten = \"new\" # local\n\n# Added.\ntokens = \"t\"\n#verbose = 0\n\
                     [cluster]\naddress = \"a\"\n";
        assert_eq!(edited(before), after);
        assert_eq!(edited(after), after);
        assert_eq!(edited(&before.replace('\n', "\r\n")), after);
    }

    #[test]
    fn an_empty_file_begins_with_the_heading() {
        let after = "# Added.\nlisten = \"new\"\ntokens = \"t\"\n\n[cluster]\naddress = \"a\"\n";
        assert_eq!(edited(""), after);
    }

    #[test]
    fn settings_that_are_commented_out_stay_in_their_table() {
        let text = edited(include_str!("../../../packaging/config.toml"));
        let enabled = text.replace("#memory", "memory").replace("#lease_ms", "lease_ms");
        let table: toml::Table = enabled.parse().unwrap();
        assert!(
            table.contains_key("memory") && table["cluster"].get("lease_ms").is_some(),
            "{text}"
        );
    }

    #[test]
    fn odd_but_valid_files_stay_valid() {
        for text in [
            "port = 1",
            "# no line end",
            "\"port\" = \"\"\"\n1\"\"\"\n",
            "cluster = { lease_ms = 1 }",
            "cluster.lease_ms = 1",
            "[cluster]\nport = 2 # no line end",
        ] {
            let table: toml::Table = edited(text).parse().unwrap();
            assert_eq!(table["cluster"]["address"].as_str(), Some("a"), "{text}");
            assert!(table.contains_key("tokens") && !table.contains_key("port"), "{text}");
        }
    }
}
