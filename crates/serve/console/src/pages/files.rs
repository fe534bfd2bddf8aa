//! Style, script and icon, which are part of the program.

use crate::reply::{Answer, file};

const STYLE: &str = include_str!("../../templates/style.css");
const SCRIPT: &str = include_str!("../../templates/script.js");
const ICON: &str = include_str!("../../templates/icon.svg");

/// The file with this path.
pub(crate) fn find(path: &str) -> Option<Answer> {
    Some(match path {
        "/style.css" => file("text/css; charset=utf-8", STYLE),
        "/script.js" => file("text/javascript; charset=utf-8", SCRIPT),
        "/icon.svg" => file("image/svg+xml", ICON),
        _ => return None,
    })
}
