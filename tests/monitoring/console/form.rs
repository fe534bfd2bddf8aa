//! Reads a form from a page, and encodes it as a browser does.

use std::fmt;

/// The fields of a form, in order.
#[derive(Clone, Debug)]
pub(crate) struct Form(Vec<(String, String)>);

impl Form {
    /// The form that is posted to `action`.
    pub(crate) fn of(page: &str, action: &str) -> Self {
        let start = format!("method=\"post\" action=\"{action}\"");
        let form = between(page, &start, "</form>").unwrap_or_else(|| panic!("{action}: {page}"));
        let field = |element: &str| {
            let (tag, contents) = element.split_once('>')?;
            let value = between(tag, " value=\"", "\"").unwrap_or_default();
            let value = match tag.split(' ').next()? {
                "textarea" => contents.strip_prefix('\n').unwrap_or(contents).to_owned(),
                "input" if tag.contains("type=\"hidden\"") => value.to_owned(),
                "input" => value.replace(['\r', '\n'], ""),
                _ => return None,
            };
            let unescape = |text: String, it: char| {
                text.replace(&format!("&#{};", it as u32), &it.to_string())
            };
            Some((
                between(tag, " name=\"", "\"")?.to_owned(),
                "\"'<>&".chars().fold(value, unescape),
            ))
        };
        Self(form.split('<').filter_map(field).collect())
    }

    /// Adds the value of the button that sends it.
    pub(crate) fn press(&mut self, name: &str, value: &str) {
        self.0.push((name.to_owned(), value.to_owned()));
    }

    /// Types into a field.
    pub(crate) fn with(mut self, name: &str, value: &str) -> Self {
        let field = self.0.iter_mut().find(|(own, _)| own == name);
        field.unwrap_or_else(|| panic!("no field {name}")).1 = value.to_owned();
        self
    }
}

impl fmt::Display for Form {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut encoded = form_urlencoded::Serializer::new(String::new());
        for (name, value) in &self.0 {
            encoded.append_pair(name, &value.replace("\r\n", "\n").replace(['\r', '\n'], "\r\n"));
        }
        f.write_str(&encoded.finish())
    }
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> Option<&'a str> {
    Some(text.split_once(start)?.1.split_once(end)?.0)
}
