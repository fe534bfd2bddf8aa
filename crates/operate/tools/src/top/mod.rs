//! `beanpole top`: a server on one screen.
//!
//! A thread of its own asks the server, so that keys work while it does not answer. `figures` asks, `screen`
//! lays out, and this file draws.

mod figures;
mod screen;

use std::io::{self, Write};
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError, sync_channel};
use std::thread;
use std::time::Duration;

use crossterm::event::{self, Event, KeyCode, KeyEventKind, KeyModifiers};
use crossterm::style::{Attribute, Color, Print, ResetColor, SetAttribute, SetForegroundColor};
use crossterm::terminal::{
    self, Clear, ClearType, EnterAlternateScreen, LeaveAlternateScreen, disable_raw_mode,
    enable_raw_mode,
};
use crossterm::{cursor, execute, queue};

use self::figures::{ANSWER_LIMIT, Details, Figures};
use self::screen::{Choice, Style, View};
use beanpole_admin::plain::{ClientPorts, Connection, Fields};
use beanpole_admin::table;
use beanpole_admin::{AtMember, Client, RequestError, Route};
use beanpole_protocol::admin::{ClusterStatus, RefusedPuts, Reply};
use beanpole_system::clock::since_boot;
use beanpole_system::task;

/// How often keys are looked at.
const KEYS_EVERY: Duration = Duration::from_millis(100);

/// How long a member may take to show the others, and to show the waits.
const ADMIN_LIMIT: Duration = Duration::from_secs(1);

/// The size of the screen where there is no terminal.
const SIZE: (u16, u16) = (80, 24);

/// Why there is nothing to see.
#[derive(Debug, thiserror::Error)]
pub enum TopError {
    /// With `--once`: the server does not answer.
    #[error("{address}: {source}")]
    Silent {
        /// Whom it asked.
        address: String,
        /// The error of the connection.
        source: io::Error,
    },
    /// The terminal cannot be used.
    #[error("cannot use the terminal: {0}")]
    Terminal(#[from] io::Error),
}

/// One answer of the server.
struct Look {
    figures: io::Result<Figures>,
    /// `None` if no member is asked.
    status: Option<Result<ClusterStatus, RequestError>>,
}

/// A monitor with all its options.
pub struct Order {
    /// The server.
    pub ports: ClientPorts,
    /// Adds what `stats` does not have.
    pub member: Option<AtMember>,
    /// The refresh interval.
    pub every: Duration,
    /// Print one screen and return.
    pub is_once: bool,
    /// Print the counters once, as JSON.
    pub is_json: bool,
}

impl Order {
    /// Shows the server until the user quits.
    ///
    /// # Errors
    ///
    /// [`TopError`].
    pub fn run(self, mut out: &mut dyn Write) -> Result<(), TopError> {
        let Self { ports, member, every, is_once, is_json } = self;
        let (name, out) = (ports.name.clone(), &mut out);
        let (sender, looks) = sync_channel(1);
        // It ends with the process, or when nobody wants its looks.
        thread::Builder::new()
            .name("asking".to_owned())
            .spawn(move || ask(&ports, member, every, &sender))?;
        if is_json {
            return looks.iter().take(1).try_for_each(|look| print_json(&name, look, out));
        }
        let mut top =
            Top { view: View { address: name, ..View::default() }, choice: Choice::new() };
        if is_once {
            return top.print_one(&looks, out);
        }
        enable_raw_mode()?;
        execute!(out, EnterAlternateScreen, cursor::Hide)?;
        let shown = top.show(&looks, out);
        execute!(out, LeaveAlternateScreen, cursor::Show)?;
        disable_raw_mode()?;
        Ok(shown?)
    }
}

/// Prints the counters of one look. Scripts can compute rates from two of them.
fn print_json(address: &str, look: Look, out: &mut impl Write) -> Result<(), TopError> {
    let figures =
        look.figures.map_err(|source| TopError::Silent { address: address.to_owned(), source })?;
    let json = serde_json::json!({
        "server": figures.server.json(),
        "tubes": figures.tubes.values().map(Fields::json).collect::<Vec<_>>(),
        "tubes_left_out": figures.left_out,
        "refusals": figures.refused,
        "jobs_overdue": figures.overdue,
        "may_be_stale": figures.is_stale,
        "cluster": look.status.and_then(Result::ok),
    });
    Ok(writeln!(out, "{json}")?)
}

/// Asks the server again and again.
fn ask(ports: &ClientPorts, member: Option<AtMember>, every: Duration, looks: &SyncSender<Look>) {
    let runtime = task::runtime();
    let runtime = runtime.expect("a runtime without threads can be made");
    let local = member.as_ref().and_then(|member| match &member.route {
        Route::Socket(dir) => {
            Some(AtMember { route: Route::Socket(dir.clone()), limit: Some(ANSWER_LIMIT) })
        }
        Route::Remote(_) => None,
    });
    // An address that was typed may belong to another server.
    let is_watched = |it: &Client<AtMember>| {
        task::block_on(&runtime, it.client_address()).is_ok_and(|address| address == ports.name)
    };
    let local = local.map(Client).filter(is_watched);
    let member = member.map(|member| Client(AtMember { limit: Some(ADMIN_LIMIT), ..member }));
    let mut connection = None;
    loop {
        let is_stale =
            member.as_ref().is_some_and(|it| task::block_on(&runtime, it.may_be_stale()));
        let details = member.as_ref().map(|it| task::block_on(&runtime, Details::of(it)));
        let (at, details) = (since_boot(), details.unwrap_or_default());
        let of_member = |it| task::block_on(&runtime, Figures::of_member(it, at, &details));
        let mut figures = match local.as_ref().map(of_member) {
            None => look(&mut connection, ports, at, &details),
            Some(figures) => figures.map_err(io::Error::other),
        };
        let status = member.as_ref().map(|it| task::block_on(&runtime, it.status_with_problems()));
        if let (Ok(figures), Some(member)) = (&mut figures, &member) {
            figures.is_stale = is_stale && matches!(status, Some(Ok(_)));
            figures.refused = task::block_on(&runtime, refused(member));
            figures.overdue = task::block_on(&runtime, overdue(member));
        }
        if let (Err(error), Some(Ok(_))) = (&mut figures, &status)
            && error.kind() == io::ErrorKind::ConnectionRefused
        {
            let hint = "a member refuses clients without a quorum: see `beanpole cluster status`";
            *error = io::Error::new(error.kind(), format!("{error}; {hint}"));
        }
        if looks.send(Look { figures, status }).is_err() {
            return;
        }
        thread::sleep(every);
    }
}

/// Connects if there is no connection.
fn look(
    connection: &mut Option<Connection>,
    ports: &ClientPorts,
    at: Duration,
    details: &Details,
) -> io::Result<Figures> {
    let mut server = connection.take().map_or_else(|| Connection::open(ports, ANSWER_LIMIT), Ok)?;
    let figures = figures::look(&mut server, at, details)?;
    *connection = Some(server);
    Ok(figures)
}

/// Why the member has refused clients in the last minute.
async fn refused(member: &Client<AtMember>) -> Vec<String> {
    let (puts, recent) = member.refusals().await.unwrap_or_default();
    let puts = puts.iter().map(|RefusedPuts { reason, count, seconds }| {
        format!("puts are refused, because the {reason} is full: {count} in {seconds} s")
    });
    let recent = recent.iter().filter(|refusals| refusals.seconds_ago < 60);
    puts.chain(recent.map(|refusals| format!("refused: {refusals}"))).collect()
}

async fn overdue(member: &Client<AtMember>) -> Option<u64> {
    member.summary().await.ok()?.numbers.get("jobs_overdue")?.get("").copied()
}

struct Top {
    view: View,
    choice: Choice,
}

impl Top {
    fn take(&mut self, look: Look) {
        let view = &mut self.view;
        (view.problems, view.advice) = Default::default();
        view.members = match look.status {
            Some(Ok(mut status)) => {
                view.problems = status.problems.take().as_deref().map_or_else(
                    || {
                        "the members could not be examined: see `beanpole cluster status`"
                            .to_owned()
                    },
                    table::problems,
                );
                view.advice = table::advice(&std::mem::take(&mut status.advisories));
                table::shown(&Reply::Status(status))
            }
            Some(Err(error)) => error.to_string(),
            None => String::new(),
        };
        match look.figures {
            Ok(figures) => {
                view.before = view.last.replace(figures);
                view.failure = None;
            }
            Err(error) => view.failure = Some(error.to_string()),
        }
    }

    /// Prints one screen as text. Rates need two looks.
    fn print_one(&mut self, looks: &Receiver<Look>, out: &mut impl Write) -> Result<(), TopError> {
        for look in looks.iter().take(2) {
            if let Err(source) = look.figures {
                return Err(TopError::Silent { address: self.view.address.clone(), source });
            }
            self.take(look);
        }
        self.view.is_printed = true;
        let mut lines = self.lines(terminal::size().unwrap_or(SIZE));
        // The last line explains the keys.
        lines.pop();
        for (_, line) in lines {
            writeln!(out, "{}", line.trim_end())?;
        }
        Ok(())
    }

    fn show(&mut self, looks: &Receiver<Look>, out: &mut impl Write) -> io::Result<()> {
        loop {
            match looks.try_recv() {
                Ok(look) => self.take(look),
                Err(TryRecvError::Empty) => {}
                Err(TryRecvError::Disconnected) => return Ok(()),
            }
            self.draw(out)?;
            if event::poll(KEYS_EVERY)? && self.is_over(&event::read()?) {
                return Ok(());
            }
        }
    }

    /// Handles an event. Returns whether the user has quit.
    fn is_over(&mut self, event: &Event) -> bool {
        let Event::Key(key) = event else { return false };
        if key.kind == KeyEventKind::Release {
            return false;
        }
        let is_control = key.modifiers.contains(KeyModifiers::CONTROL);
        match key.code {
            KeyCode::Char('c') if is_control => return true,
            KeyCode::Char('q') if !self.choice.is_typing => return true,
            KeyCode::Enter | KeyCode::Esc => self.choice.is_typing = false,
            KeyCode::Backspace => self.choice.back(),
            KeyCode::Char(key) => self.choice.key(key),
            _ => {}
        }
        false
    }

    fn lines(&mut self, (width, height): (u16, u16)) -> Vec<(Style, String)> {
        self.view.now = since_boot();
        self.view.lines(&self.choice, (width.into(), height.into()))
    }

    fn draw(&mut self, out: &mut impl Write) -> io::Result<()> {
        queue!(out, cursor::MoveTo(0, 0))?;
        for (at, (style, line)) in self.lines(terminal::size()?).into_iter().enumerate() {
            if at > 0 {
                queue!(out, Print("\r\n"))?;
            }
            match style {
                Style::Plain => {}
                Style::Trouble => queue!(out, SetForegroundColor(Color::Red))?,
                Style::Heading => queue!(out, SetAttribute(Attribute::Bold))?,
            }
            let reset = (ResetColor, SetAttribute(Attribute::Reset));
            queue!(out, Print(line), reset.0, reset.1, Clear(ClearType::UntilNewLine))?;
        }
        queue!(out, Clear(ClearType::FromCursorDown))?;
        out.flush()
    }
}
