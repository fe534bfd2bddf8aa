//! The order of the commands in the help, their examples, and suggestions for a mistyped command.

use clap::Command;

/// The start of `beanpole --help`. The server's flags follow it.
pub(super) const OVERVIEW: &str = "{about}

Usage: beanpole COMMAND [OPTIONS]   `beanpole help COMMAND` describes it, with an example
       beanpole [OPTIONS]           Run a single server, with the options below

Set up a cluster:
  beanpole demo      Try three members and an agent on this machine
  beanpole cluster   Create, inspect and change a cluster. Begin with `beanpole cluster create`
  beanpole join      Make this host a member of that cluster
  beanpole agent     Connect the applications on this host to the cluster
  beanpole login     Save credentials to manage the cluster from this host
  beanpole member    Run a member from a declaration instead, as with Ansible or Kubernetes

Work with it:
  beanpole tube      Inspect and edit tubes and jobs, and set rules
  beanpole console   Print a login link for the web console
  beanpole top       Show problems, rates and tubes in the terminal
  beanpole token     Create, list, change and revoke tokens
  beanpole monitor   Serve the metrics of all members to Prometheus
  beanpole health    Check the health of a server or an agent
  beanpole bench     Measure a queue under load, and check that it loses no job

Migrate from beanstalkd:
  beanpole move      Move the jobs of a running server, without downtime
  beanpole import    Import the jobs of a stopped beanstalkd

Back up and recover:
  beanpole backup    Back up a running server or cluster
  beanpole restore   Restore a backup as a new cluster, or into a data directory
  beanpole point     Point the agent or the credentials on this host at new members
  beanpole recover   Salvage jobs from a corrupt data directory

Example of a single server:
  $ beanpole --listen 127.0.0.1 --data-dir ./jobs

{all-args}";

/// Each command with the arguments of its examples. The help lists subcommands in this order.
const EXAMPLES: &[(&str, &[&str])] = &[
    ("demo", &["--dir ./demo"]),
    ("cluster", &["create --address queue-1", "status"]),
    ("cluster create", &["--address queue-1"]),
    (
        "cluster invite",
        &["--uses 2", "--agent app --allow 'put=*' 'work=*' 'look=*'", "--admin alice"],
    ),
    ("cluster status", &["", "--json", "--fail-on problem"]),
    ("cluster clients", &[""]),
    ("cluster check", &["&& systemctl restart beanpole"]),
    ("cluster transfer", &["2"]),
    ("cluster remove", &["3"]),
    ("cluster rotate", &["", "--status"]),
    ("cluster finish-upgrade", &[""]),
    ("cluster dismiss", &["removed-member"]),
    ("cluster limits", &["", "--tubes 200000"]),
    ("cluster memory", &[""]),
    ("cluster history", &[""]),
    ("cluster recovery-key", &[""]),
    ("cluster recover", &[""]),
    ("cluster init", &["10.0.0.2:11390 10.0.0.3:11390"]),
    ("cluster add", &["10.0.0.4:11390"]),
    ("cluster replace", &["3 10.0.0.4:11390"]),
    ("cluster certificates", &["--to tls queue-1=10.0.0.1 app-1"]),
    ("join", &["TOKEN --address queue-2", "TOKEN --address queue-4 --replace 2"]),
    ("agent", &["--join TOKEN", "--peers queue-1,queue-2,queue-3 --secret-file app.secret"]),
    ("login", &["TOKEN", "TOKEN --profile staging"]),
    ("member", &["--declaration /etc/beanpole/cluster.toml --address queue-1"]),
    ("tube", &["list", "job 4711"]),
    ("tube list", &["'mail*' --sort wait"]),
    ("tube job", &["4711"]),
    ("tube jobs", &["mail --state delayed"]),
    ("tube search", &["kim@example.com --tube mail"]),
    ("tube finished", &["'mail*' --class SendMail --newer-than 8h", "--sort slowest --limit 10"]),
    ("tube workers", &[""]),
    ("tube failed", &["--summary", "mail"]),
    ("tube retry", &["'mail*' --rate 100"]),
    ("tube pause", &["mail --for 1h"]),
    ("tube resume", &["mail"]),
    ("tube set", &["'mail*' rate=100/s", "'mail*' rate="]),
    ("tube show", &["mail"]),
    ("tube put", &["mail hello --delay 10m"]),
    ("tube clear", &["mail --older-than 7d --dry-run"]),
    ("tube kick", &["mail --state delayed"]),
    ("tube bury", &["--id 4711"]),
    ("tube release", &["--id 4711"]),
    ("tube move", &["mail --to mail.later --contains Newsletter"]),
    ("tube copy", &["--id 4711 --to debug"]),
    ("console", &["", "--listen 8080"]),
    ("top", &["", "--once"]),
    ("token", &["list"]),
    ("token list", &[""]),
    ("token set", &["app --allow 'put=*' 'work=mail*' --dry-run"]),
    ("token revoke", &["alice", "web --all"]),
    ("token new", &["shop --allow 'put=mail*'"]),
    ("monitor", &["--join TOKEN"]),
    ("health", &["--ready"]),
    ("bench", &["", "127.0.0.1:11303 --seconds 5m", "--rate max --connections 64"]),
    ("move", &["--from old-queue:11300 --dry-run", "--from old-queue:11300"]),
    ("import", &["--from /var/lib/beanstalkd --dry-run", "--from /var/lib/beanstalkd --to"]),
    ("backup", &["--to /backup/ --keep 7"]),
    ("backup check", &["/backup/2026-01-31-120000"]),
    ("restore", &["--from /backup --newest --address queue-1 --recovery-key KEY"]),
    ("point", &["queue-4"]),
    ("recover", &["--from /var/lib/beanpole --to /var/lib/beanpole.new"]),
    ("pages", &["."]),
    ("adopt", &["/data 10001 10001"]),
];

/// A word must be at least this similar to a command, from 0 to 1.
const SIMILARITY_MIN: f64 = 0.6;

/// Gives the subcommands of `parent` their order and their examples. `path` has the words that lead to them.
pub(super) fn with_examples(parent: Command, path: &str) -> Command {
    parent.mut_subcommands(|command| {
        let path = format!("{path}{}", command.get_name());
        let Some(place) = EXAMPLES.iter().position(|(name, _)| *name == path) else {
            return command;
        };
        let lines = EXAMPLES[place]
            .1
            .iter()
            .map(|arguments| format!("  $ beanpole {path} {arguments}").trim_end().to_owned());
        let rest = command.get_after_help().map(|text| format!("\n\n{text}")).unwrap_or_default();
        let text = format!("Examples:\n{}{rest}", lines.collect::<Vec<_>>().join("\n"));
        with_examples(command.display_order(place).after_help(text), &format!("{path} "))
    })
}

/// Names the commands whose last word is most similar to `word`, if any is.
pub(super) fn suggestion(word: &str) -> Option<String> {
    let word = word.to_lowercase();
    let similarity = |path: &str| {
        strsim::normalized_damerau_levenshtein(path.rsplit(' ').next().unwrap_or(path), &word)
    };
    let paths = || EXAMPLES.iter().map(|(path, _)| *path).chain(["--version", "help"]);
    let best = paths().map(similarity).fold(SIMILARITY_MIN, f64::max);
    let similar: Vec<_> = paths()
        .filter(|path| similarity(path) >= best)
        .map(|path| format!("`beanpole {path}`"))
        .collect();
    (!similar.is_empty()).then(|| format!("Did you mean {}?", similar.join(" or ")))
}
