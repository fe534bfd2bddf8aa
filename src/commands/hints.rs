//! Adds the next step to a usage error, where clap's search for a similar word cannot find it.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue};

/// `words` are the arguments that have caused the error.
pub(super) fn with_hint(mut error: clap::Error, words: &[OsString]) -> clap::Error {
    if let Some(hint) = hint(&error, words) {
        error.remove(ContextKind::SuggestedSubcommand);
        error.remove(ContextKind::SuggestedArg);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![hint.into()]));
    }
    error
}

fn hint(error: &clap::Error, words: &[OsString]) -> Option<String> {
    let unknown = error.get(ContextKind::InvalidSubcommand).or(error.get(ContextKind::InvalidArg));
    let unknown = unknown?.to_string();
    if words.first()? != "tube" || !["delete", "remove", "rm", "purge"].contains(&&*unknown) {
        return None;
    }
    let next = words.iter().skip_while(|word| *word != unknown.as_str()).nth(1);
    Some(match next.and_then(|word| word.to_str()?.parse::<u64>().ok()) {
        Some(id) => {
            format!("to delete job {id}, run `beanpole tube clear --id {id}` with the same options")
        }
        None => {
            "`beanpole tube clear` deletes the jobs of a tube, or single jobs with --id".to_owned()
        }
    })
}
