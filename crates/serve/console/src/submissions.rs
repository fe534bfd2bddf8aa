//! Lets a form act once, however often it is sent.
//!
//! Each page that has forms gets a ticket, which they send back. The same form with the same ticket gets its first result.
//! A ticket of another console, or one whose results are forgotten, is refused, because its form may have acted.

use std::collections::VecDeque;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use super::failure::Failure;
use super::fields::Fields;
use super::reply::Answer;
use super::sessions::random_text;

/// How many results are remembered.
const RESULTS_MAX: usize = 1000;

const UNKNOWN: &str = "Nothing was changed now. This form is from another console, or from before a restart, so it is unknown \
    whether it has been carried out before. Check that before you send it again.";

type Outcome = Result<Answer, Failure>;

/// The forms that were sent to this console.
pub(super) struct Submissions {
    /// Begins each ticket.
    console: String,
    book: Arc<Mutex<Book>>,
}

#[derive(Default)]
struct Book {
    last_ticket: u64,
    /// Results may be missing for the tickets up to this one.
    forgotten_ticket: u64,
    results: VecDeque<Submission>,
}

struct Submission {
    ticket: u64,
    /// The hash of its address and its fields.
    form: [u8; 32],
    outcome: Shared<BoxFuture<'static, Outcome>>,
}

impl Submissions {
    pub(super) fn new() -> Self {
        Self { console: random_text() + "-", book: Arc::default() }
    }

    /// The ticket for a new page.
    pub(super) fn ticket(&self) -> String {
        let mut book = self.book.lock();
        book.last_ticket += 1;
        format!("{}{}", self.console, book.last_ticket)
    }

    /// Whether this form may have acted, as far as this console can tell.
    pub(super) fn may_have_acted(&self, path: &str, fields: &Fields) -> bool {
        let (book, form) = (self.book.lock(), hash(path, fields));
        book.results.iter().any(|it| it.form == form) || self.known_ticket(&book, fields).is_none()
    }

    /// Runs `act` unless this form has been sent before, and returns the result. A script sends no ticket, and always acts.
    ///
    /// `act` runs to its end even if the browser hangs up, as it does at the second click.
    pub(super) async fn once(
        &self,
        path: &str,
        fields: &Fields,
        act: impl Future<Output = Outcome> + Send + 'static,
    ) -> Outcome {
        if fields.filled("ticket").is_none() {
            return act.await;
        }
        let form = hash(path, fields);
        let outcome = {
            let mut book = self.book.lock();
            match book.results.iter().find(|it| it.form == form) {
                Some(first) => first.outcome.clone(),
                None => {
                    let unknown = || Failure::Bad(UNKNOWN.to_owned());
                    let ticket = self.known_ticket(&book, fields).ok_or_else(unknown)?;
                    let outcome = self.spawn(form, act);
                    book.add(Submission { ticket, form, outcome: outcome.clone() });
                    outcome
                }
            }
        };
        outcome.await
    }

    fn known_ticket(&self, book: &Book, fields: &Fields) -> Option<u64> {
        let number = fields.text("ticket").strip_prefix(&self.console)?.parse().ok()?;
        (number > book.forgotten_ticket).then_some(number)
    }

    fn spawn(
        &self,
        form: [u8; 32],
        act: impl Future<Output = Outcome> + Send + 'static,
    ) -> Shared<BoxFuture<'static, Outcome>> {
        let book = Arc::clone(&self.book);
        let task = tokio::spawn(async move {
            let outcome = act.await;
            // A form that has acted leads to another page. One that was only asked about or refused may come again.
            let may_have_acted = match &outcome {
                Ok(answer) => answer.status().is_redirection(),
                Err(failure) => failure.is_uncertain(),
            };
            if !may_have_acted {
                book.lock().results.retain(|it| it.form != form);
            }
            outcome
        });
        task.map(|ended| ended.expect("a page does not panic")).boxed().shared()
    }
}

impl Book {
    fn add(&mut self, submission: Submission) {
        if self.results.len() == RESULTS_MAX
            && let Some(oldest) = self.results.pop_front()
        {
            self.forgotten_ticket = self.forgotten_ticket.max(oldest.ticket);
        }
        self.results.push_back(submission);
    }
}

/// It leaves out the token of the session, so that a new login finds the same result.
fn hash(path: &str, fields: &Fields) -> [u8; 32] {
    let pairs = fields.pairs().iter().filter(|(name, _)| name != "token");
    let form = Fields::encode(pairs.map(|(name, value)| (name.as_str(), value.as_str())));
    Sha256::new().chain_update(path).chain_update("?").chain_update(form).finalize().into()
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;
    use crate::member::Trouble;
    use crate::reply::see_other;

    #[tokio::test]
    async fn a_form_acts_again_only_if_it_has_certainly_not_acted() {
        let (submissions, runs) = (Submissions::new(), Arc::new(AtomicU32::new(0)));
        let send = async |ticket: &str, outcome: Outcome| {
            let (fields, runs) =
                (Fields::read(format!("ticket={ticket}").as_bytes()), runs.clone());
            let before = runs.load(Ordering::Relaxed);
            let counted = runs.clone();
            let act = async move { (counted.fetch_add(1, Ordering::Relaxed), outcome).1 };
            drop(submissions.once("/put", &fields, act).await);
            runs.load(Ordering::Relaxed) > before
        };
        let (done, oldest) = (|| Ok(see_other("/")), submissions.ticket());
        assert!(send(&oldest, done()).await && !send(&oldest, done()).await);
        for (trouble, acts_again) in [(Trouble::Late, false), (Trouble::Busy, true)] {
            let ticket = submissions.ticket();
            assert!(send(&ticket, Err(trouble.into())).await);
            assert_eq!(send(&ticket, done()).await, acts_again);
        }
        assert!(send("", done()).await && send("", done()).await, "a script");
        assert!(!send(&Submissions::new().ticket(), done()).await, "another console");
        for _ in 0..RESULTS_MAX {
            assert!(send(&submissions.ticket(), done()).await);
        }
        assert!(!send(&oldest, done()).await, "a forgotten result");
    }
}
