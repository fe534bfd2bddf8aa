//! A seeded walk over the setup commands on one host: alone, repeated, killed and in pairs. After each, the files must
//! be in a state that the planner predicts.

use std::fs::{self, File};
use std::io::Write;

use crate::support::{
    CREATED, MEMBER, Machine, PATIENCE, Process, Random, can_trace, left_out,
    number_from_environment,
};
use beanpole_setup::model::{Command, Model};
use beanpole_setup::{Choices, JoinToken, MemberAddress, Role};

/// A command has written its files once its server has logged this. It may have no quorum.
const STARTED: &str = "advertised member address";

/// A command line, and what the planner may be offered for it.
#[derive(Clone)]
struct Choice(String, Vec<Command>);

struct Walk {
    host: Machine,
    /// The only voter of a running cluster, and a member of a lost one. Each has a backup and its recovery key.
    healthy: Machine,
    lost: Machine,
    random: Random,
    history: Vec<String>,
}

impl Walk {
    fn choose(&mut self, state: &Model) -> Choice {
        let Self { host, healthy, lost, random, .. } = self;
        let address = MemberAddress::new("127.0.0.1", host.port).expect("it is valid");
        let flag =
            |is_given: bool, flag: &str| if is_given { format!(" {flag}") } else { String::new() };
        // The host finds the healthy member only if a log or a backup has its address.
        let either = |command: Command| vec![command.clone().beside(&healthy.data()), command];
        match (random.index(5), state.cluster()) {
            (0, _) => Choice(host.on_loopback("cluster create"), vec![Command::create(&address)]),
            (1, Some(cluster)) => {
                let line = format!(
                    "cluster recover {MEMBER} --foreground --confirm lost-{:08x}",
                    cluster >> 96
                );
                Choice(line, either(Command::recover(cluster)))
            }
            (1 | 2, _) => {
                let (text, is_fresh) = (healthy.invite(MEMBER), random.once_in(2));
                let token = JoinToken::read(&text, Role::Member).expect("it is valid");
                let line = host.on_loopback(&format!("join {text}{}", flag(is_fresh, "--fresh")));
                Choice(line, vec![Command::join(&address, &token, is_fresh, &healthy.data())])
            }
            (number, _) => {
                let (source, has_key, mut choices) = (
                    if number == 3 { &*healthy } else { &*lost },
                    random.once_in(2),
                    Choices::default(),
                );
                (choices.is_again, choices.is_port_given) = (random.once_in(2), true);
                let entry = source.json("backup check copy")["entry"].as_u64().expect("a number");
                let mut commands = either(Command::restore(
                    (&address, &choices),
                    (&source.data(), entry),
                    has_key,
                ));
                commands.truncate(if number == 3 { 1 } else { 2 });
                let flags =
                    flag(has_key, &format!("--recovery-key {}", source.path("key").display()))
                        + &flag(choices.is_again, "--again");
                Choice(
                    host.on_loopback(&format!(
                        "restore --from {}{flags}",
                        source.path("copy").display()
                    )),
                    commands,
                )
            }
        }
    }

    /// Runs the commands at the same time, until each has started its server or has ended. Returns whether each was
    /// refused; `None` if it was killed.
    fn run(&mut self, choices: &[Choice], kill_at: Option<usize>) -> Vec<Option<bool>> {
        let strace = kill_at.map(|it| format!("strace -D -f -qq -o /dev/null -e trace=/^rename -e inject=/^rename:signal=KILL:when={it}"));
        self.host.wrapper = strace.iter().flat_map(|it| it.split(' ')).map(Into::into).collect();
        let log = |place: usize| self.host.path(&format!("log-{place}"));
        let start = |(place, Choice(line, _)): (usize, &Choice)| {
            File::create(log(place))
                .and_then(|it| Process::logging(&mut self.host.command(line), it))
                .expect("it starts")
        };
        let mut running: Vec<_> = choices.iter().enumerate().map(start).collect();
        let mut outcomes = Vec::new();
        for (place, process) in running.iter_mut().enumerate() {
            let text = || fs::read_to_string(log(place)).unwrap_or_default();
            let has_started = || {
                text().contains(STARTED) && self.host.data().join("wal/hard").exists()
                    || text().contains(CREATED)
            };
            drop(process.wait_for(PATIENCE, || has_started().then_some(())));
            let end = process.ended();
            self.history.push(format!("{} (kill at {kill_at:?})\n{}", choices[place].0, text()));
            assert!(end.is_some() || has_started(), "it hangs: {}", self.history.join("\n"));
            outcomes.push(if has_started() {
                Some(false)
            } else {
                end.and_then(|it| it.code()).map(|_| true)
            });
        }
        drop(running);
        // With a second voter that is stopped, the healthy cluster would have no quorum.
        crate::support::wait_until("the healthy member is alone", PATIENCE, || {
            let status = self.healthy.json(&format!("cluster status {MEMBER}"));
            let other = status["members"]
                .get(1)
                .map(|it| self.healthy.run(&format!("cluster remove {} {MEMBER}", it["id"])));
            other.is_none() && status["phase"] == "serving"
        });
        outcomes
    }

    fn step(&mut self, choices: &[Choice], kill_at: Option<usize>) {
        let (before, files) = (Model::read(&self.host.data()), self.host.files());
        let outcomes = self.run(choices, kill_at);
        let after = Model::read(&self.host.data());
        let commands: Vec<&Command> = choices.iter().flat_map(|it| &it.1).collect();
        let runs =
            |state: &Model| commands.iter().filter_map(|it| state.run(it)).collect::<Vec<_>>();
        let history = self.history[self.history.len().saturating_sub(4)..].join("\n");
        let possible: Vec<Model> = match &outcomes[..] {
            [Some(true)] | [Some(true), Some(true)] => {
                assert!(
                    runs(&before).len() < commands.len(),
                    "the planner would not refuse this: {before:?}\n{history}"
                );
                return assert_eq!(
                    self.host.files(),
                    files,
                    "a refusal has changed files: {history}"
                );
            }
            [None] => runs(&before).into_iter().flatten().chain([before.clone()]).collect(),
            // The lock lets only one of a pair change the host.
            _ => runs(&before).into_iter().filter_map(|mut states| states.pop()).collect(),
        };
        let outlines: Vec<_> = possible.iter().map(|it| it.outline(&before, &commands)).collect();
        let found = after.outline(&before, &commands);
        assert!(
            outlines.contains(&found),
            "{found}\nis none of\n{}\n{history}",
            outlines.join("\n")
        );
    }
}

#[test]
#[ignore = "release: hosts"]
fn real_commands_leave_what_the_planner_predicts() {
    if !can_trace() {
        return left_out("a disk that hangs, and interrupted commands: strace does not work");
    }
    let [(healthy, _server), (lost, mut server)] = [(); 2].map(|()| {
        let (member, server) = Machine::created("");
        member.output("backup --to copy");
        fs::write(member.path("key"), member.output("cluster recovery-key")).unwrap();
        (member, server)
    });
    server.kill();
    let seed = number_from_environment("BEANPOLE_SEED").unwrap_or(1);
    let rounds = number_from_environment("BEANPOLE_ROUNDS").unwrap_or(200);
    let host = Machine::with_variables(&[("BEANPOLE_SEGMENT_SIZE_MAX", "1M")]);
    // The model runs in this process, for which that is not the state directory.
    fs::create_dir(host.path("beanpole")).unwrap();
    let (mut walk, mut last) =
        (Walk { host, healthy, lost, random: Random::new(seed), history: Vec::new() }, None);
    for _ in 0..rounds {
        if walk.random.once_in(8) {
            drop(fs::remove_dir_all(walk.host.data()));
            last = None;
        }
        let state = Model::read(&walk.host.data());
        let first =
            last.take().filter(|_| walk.random.once_in(3)).unwrap_or_else(|| walk.choose(&state));
        last = Some(first.clone());
        let (choices, kill_at) = match walk.random.index(4) {
            0 => (vec![first, walk.choose(&state)], None),
            1 => (vec![first], Some(1 + walk.random.index(14))),
            _ => (vec![first], None),
        };
        walk.step(&choices, kill_at);
    }
    writeln!(std::io::stderr(), "walked {} commands with seed {seed}", walk.history.len()).unwrap();
}
