//! The tubes for jobs that were deleted in the console.

use beanpole_protocol::TUBE_NAME_LENGTH_MAX;
use beanpole_protocol::admin::TRASH_PREFIX as TRASH;

/// The tube for the jobs that are deleted from this one.
pub(super) fn trash_of(tube: &str) -> String {
    format!("{TRASH}{}", &tube[..tube.len().min(TUBE_NAME_LENGTH_MAX - TRASH.len())])
}

/// Whether this tube holds deleted jobs.
pub(super) fn is_trash(tube: &str) -> bool {
    tube.starts_with(TRASH)
}

/// The tube from which the jobs of a trash tube came, unless its name was cut.
pub(super) fn untrashed(tube: &str) -> Option<String> {
    let is_whole = tube.len() < TUBE_NAME_LENGTH_MAX;
    tube.strip_prefix(TRASH).filter(|name| is_whole && !name.is_empty()).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trash_tube_tells_where_its_jobs_came_from() {
        let long = "x".repeat(TUBE_NAME_LENGTH_MAX);
        assert_eq!(trash_of("mail"), "trash.mail");
        assert_eq!(trash_of(&long).len(), TUBE_NAME_LENGTH_MAX);
        assert_eq!(untrashed("trash.mail").as_deref(), Some("mail"));
        assert_eq!(
            [untrashed("mail"), untrashed("trash."), untrashed(&trash_of(&long))],
            [None, None, None]
        );
    }
}
