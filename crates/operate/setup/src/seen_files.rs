//! Notices when another process changes files of a directory.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::files::Directory;

/// The time between two looks at the files.
const INTERVAL: Duration = Duration::from_secs(1);

/// Some files, and what they contained.
pub(crate) struct SeenFiles {
    dir: Directory,
    /// By name. The text is `None` if the file is missing or unreadable.
    texts: Vec<(&'static str, Option<String>)>,
}

impl SeenFiles {
    pub(crate) fn of(dir: &Directory, names: &[&'static str]) -> Self {
        let texts = names.iter().map(|name| (*name, text_of(dir, name))).collect();
        Self { dir: dir.clone(), texts }
    }

    /// Sleeps for `time`, or until a file has changed. Reads the files only while `is_wanted`.
    pub(crate) async fn sleep_unless_changed(&self, time: Duration, is_wanted: impl Fn() -> bool) {
        let is_changed = || self.texts.iter().any(|(name, text)| text_of(&self.dir, name) != *text);
        let changed = async {
            loop {
                sleep(INTERVAL).await;
                if is_wanted() && is_changed() {
                    break;
                }
            }
        };
        drop(timeout(time, changed).await);
    }
}

fn text_of(dir: &Directory, name: &str) -> Option<String> {
    dir.find(name).ok().flatten()
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    #[tokio::test]
    async fn a_change_of_a_file_ends_a_long_sleep() {
        const LONG: Duration = Duration::from_secs(40);
        const SHORT: Duration = Duration::from_millis(1500);
        let scratch = tempfile::tempdir().unwrap();
        let dir = Directory(scratch.path().to_owned());
        dir.write("members", "old").unwrap();
        let files = SeenFiles::of(&dir, &["token", "members"]);
        let slept = async |time, is_wanted| {
            let began = Instant::now();
            files.sleep_unless_changed(time, || is_wanted).await;
            began.elapsed()
        };
        assert!(slept(SHORT, true).await >= SHORT);
        dir.write("members", "new").unwrap();
        assert!(slept(SHORT, false).await >= SHORT);
        assert!(slept(LONG, true).await < LONG);
    }
}
