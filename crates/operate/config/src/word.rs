//! Quotes paths in commands that are printed to be copied.

use std::path::Path;

/// The path as one word of a POSIX shell.
pub fn shell_word(path: &Path) -> String {
    beanpole_system::shell::word(path.display())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_a_shell_would_take_apart_is_quoted() {
        for (path, word) in [
            ("/srv/q-1/config.toml", "/srv/q-1/config.toml"),
            ("my demo", "'my demo'"),
            ("it's", r"'it'\''s'"),
            ("a$b", "'a$b'"),
            ("", "''"),
        ] {
            assert_eq!(shell_word(Path::new(path)), word);
        }
    }
}
