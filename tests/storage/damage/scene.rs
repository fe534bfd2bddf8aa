//! Three members with a backlog that is mostly on disk, and ways to damage it.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;

use crate::support::{
    Client, MEMBER, Machine, PATIENCE, Process, number_from_environment, wait_until,
};

const BODY_BYTES: usize = 8 << 10;

/// The number of commands that are sent before their replies are read.
const PIPELINED: u64 = 20;

const VARIABLES: [(&str, &str); 2] =
    [("BEANPOLE_MEMORY", "96M"), ("BEANPOLE_SEGMENT_SIZE_MAX", "1M")];

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Setup {
    Created,
    Declared,
}

pub(super) struct Scene {
    // The processes have to end before their directories are removed.
    running: Vec<Process>,
    pub(super) hosts: Vec<Machine>,
    setup: Setup,
    pub(super) jobs: u64,
}

impl Scene {
    /// A cluster without jobs, which the first host leads.
    pub(super) fn empty(setup: Setup) -> Self {
        let hosts: Vec<_> = (0..3).map(|_| Machine::with_variables(&VARIABLES)).collect();
        let jobs = number_from_environment("BEANPOLE_JOBS").unwrap_or(5000);
        let mut scene = Self { running: Vec::new(), hosts, setup, jobs };
        let first = &scene.hosts[0];
        scene.running = match setup {
            Setup::Created => vec![
                first.create(""),
                scene.hosts[1].join(first, ""),
                scene.hosts[2].join(first, ""),
            ],
            Setup::Declared => {
                let peers: Vec<_> = scene.hosts.iter().map(address).collect();
                fs::write(first.path("secret"), "secret-of-the-members-".repeat(2))
                    .expect("it is ours");
                fs::set_permissions(first.path("secret"), fs::Permissions::from_mode(0o600))
                    .expect("it is ours");
                fs::write(
                    first.path("cluster.toml"),
                    format!("peers = {peers:?}\nsecret_file = 'secret'\n"),
                )
                .expect("it is ours");
                (0..3).map(|host| scene.spawn(host)).collect()
            }
        };
        scene.until_healthy();
        scene.let_first_lead();
        scene
    }

    fn let_first_lead(&self) {
        self.command(0, &format!("cluster transfer {}", self.id(0)));
    }

    pub(super) fn filled(setup: Setup) -> Self {
        let scene = Self::empty(setup);
        scene.fill(&[0, 1, 2]);
        scene
    }

    /// Puts the jobs, and has these hosts purge them from their logs.
    pub(super) fn fill(&self, hosts: &[usize]) {
        put_jobs(&mut self.client(0), self.jobs);
        // A backup writes a checkpoint, and the second one removes the log before the first.
        (0..2).for_each(|_| self.back_up(hosts));
        // That much writing can stall the disk, upon which a leader hands over.
        self.let_first_lead();
    }

    /// Has each of these hosts write a new checkpoint.
    pub(super) fn back_up(&self, hosts: &[usize]) {
        self.client(0).expect("pause-tube default 0", "PAUSED");
        for host in hosts {
            let mut backup = self.hosts[*host].command(&format!("backup --to - {MEMBER}"));
            let ended = backup.stdout(std::process::Stdio::null()).output().expect("it runs");
            assert!(ended.status.success(), "{ended:?}");
        }
    }

    fn spawn(&self, host: usize) -> Process {
        let machine = &self.hosts[host];
        let declaration = self.hosts[0].path("cluster.toml");
        machine.spawn(&mut machine.command(&match self.setup {
            Setup::Created => "--config beanpole/member/config.toml".to_owned(),
            Setup::Declared => format!(
                "member --declaration {} --address {}",
                declaration.display(),
                address(machine)
            ),
        }))
    }

    pub(super) fn start(&mut self, host: usize) {
        self.running[host] = self.spawn(host);
    }

    /// Starts a stopped host as a new member, in place of the member `id`.
    pub(super) fn replace(&mut self, host: usize, id: u64) {
        let machine = &self.hosts[host];
        self.running[host] = match self.setup {
            Setup::Created => machine.join(&self.hosts[0], &format!("--replace {id}")),
            Setup::Declared => self.spawn(host),
        };
    }

    pub(super) fn stop(&mut self, host: usize) {
        self.running[host].signal(Signal::TERM).expect("it runs");
        assert_eq!(self.exit_status(host), Some(0));
    }

    pub(super) fn kill(&mut self, host: usize) {
        self.running[host].kill();
    }

    /// Restarts a member so that its daily verification is due.
    pub(super) fn restart_for_scrub(&mut self, host: usize) {
        self.stop(host);
        drop(fs::remove_file(self.hosts[host].data().join("scrub")));
        self.start(host);
    }

    pub(super) fn exit_status(&mut self, host: usize) -> Option<i32> {
        self.running[host].wait_for_end(PATIENCE).expect("it exits").code()
    }

    pub(super) fn while_frozen(&self, host: usize, action: impl FnOnce()) {
        self.running[host].while_frozen(action);
    }

    pub(super) fn pid(&self, host: usize) -> u32 {
        self.running[host].pid()
    }

    pub(super) fn command(&self, host: usize, line: &str) -> String {
        self.hosts[host].output(&format!("{line} {MEMBER}"))
    }

    /// Null unless it answers.
    pub(super) fn status(&self, host: usize) -> Value {
        // Each look starts a process.
        std::thread::sleep(Duration::from_millis(50));
        let ended = self.hosts[host].run(&format!("cluster status --json {MEMBER}"));
        serde_json::from_str(&ended.stdout).unwrap_or_default()
    }

    pub(super) fn id(&self, host: usize) -> u64 {
        self.status(host)["this_member"].as_u64().expect("it answers")
    }

    pub(super) fn client(&self, host: usize) -> Client {
        let connect = || Client::unix(&self.hosts[host].data().join("client.sock"));
        wait_until("the member accepts clients", PATIENCE, || connect().is_ok());
        connect().expect("it listens")
    }

    /// A job that is needed late, and so is on disk.
    pub(super) fn cold_job(&self) -> u64 {
        self.jobs * 3 / 5
    }

    /// Flips a bit in the body of that job, and returns its file.
    pub(super) fn flip(&self, host: usize) -> PathBuf {
        flip_job(&self.hosts[host].data(), self.cold_job())
    }

    /// Damages the record of that job, which only a copy from another member repairs. Returns its file.
    pub(super) fn ruin(&self, host: usize) -> PathBuf {
        ruin_record(&self.hosts[host].data(), self.cold_job())
    }

    /// Like [`Self::flip`], and also damages the header of the file, which only a start reads.
    pub(super) fn flip_with_header(&self, host: usize) -> PathBuf {
        let file = self.flip(host);
        flip_bits(&file, 20, 3);
        file
    }

    /// Waits until the status at this host has `count` problems with these words.
    #[track_caller]
    pub(super) fn until_problems(&self, host: usize, words: &str, count: usize) {
        wait_until(words, 4 * PATIENCE, || {
            let problems = self.status(host)["problems"].as_array().cloned().unwrap_or_default();
            problems.iter().filter(|it| it.to_string().contains(words)).count() == count
        });
    }

    /// Waits for three voters without a problem. No process may exit meanwhile.
    #[track_caller]
    pub(super) fn until_healthy(&mut self) {
        wait_until("three healthy voters", 4 * PATIENCE, || {
            (0..3).all(|host| {
                assert_eq!(self.running[host].ended(), None, "host {host} has exited");
                let status = self.status(host);
                let members = status["members"].as_array().cloned().unwrap_or_default();
                let is_voter = |it: &Value| it["role"] != "learner" && it["is_in_step"] == true;
                status["phase"] == "serving"
                    && status["problems"] == serde_json::json!([])
                    && members.len() == 3
                    && members.iter().all(is_voter)
            })
        });
    }

    /// Waits until a member has set its damaged file aside.
    #[track_caller]
    pub(super) fn until_set_aside(&self, host: usize, file: &Path) {
        let aside =
            self.hosts[host].data().join("damaged").join(file.file_name().expect("it has a name"));
        wait_until("the damaged file is set aside", 4 * PATIENCE, || aside.exists());
    }

    /// Requires three healthy voters, each of which serves every job.
    #[track_caller]
    pub(super) fn expect_whole(&mut self) {
        self.until_healthy();
        for host in 0..3 {
            expect_jobs(&mut self.client(host), self.jobs);
            assert!(!self.hosts[host].data().join("repair").exists());
        }
    }
}

fn address(machine: &Machine) -> String {
    format!("127.0.0.1:{}", machine.port + 90)
}

#[track_caller]
pub(super) fn shell(machine: &Machine, script: &str) {
    let done = Command::new("sh").args(["-c", script]).current_dir(machine.path("")).status();
    assert!(done.expect("sh exists").success(), "{script}");
}

pub(super) fn body(id: u64) -> String {
    format!("job-{id:08}") + &"x".repeat(BODY_BYTES - 12)
}

pub(super) fn put_jobs(client: &mut Client, jobs: u64) {
    let put = |id| format!("put 0 0 600 {BODY_BYTES}\r\n{}\r\n", body(id));
    pipeline(client, jobs, put, |id| format!("INSERTED {id}\r\n"));
}

pub(super) fn expect_jobs(client: &mut Client, jobs: u64) {
    pipeline(
        client,
        jobs,
        |id| format!("peek {id}\r\n"),
        |id| format!("FOUND {id} {BODY_BYTES}\r\n{}\r\n", body(id)),
    );
}

fn pipeline(
    client: &mut Client,
    jobs: u64,
    command: impl Fn(u64) -> String,
    reply: impl Fn(u64) -> String,
) {
    for first in (1..=jobs).step_by(PIPELINED as usize) {
        let ids = first..=jobs.min(first + PIPELINED - 1);
        client
            .send(ids.clone().map(&command).collect::<String>().as_bytes())
            .expect("it is connected");
        for id in ids {
            let found = client.reply(PATIENCE).unwrap_or_default();
            assert!(
                found == reply(id).as_bytes(),
                "job {id}: {:.60}",
                String::from_utf8_lossy(&found)
            );
        }
    }
}

/// The files of a folder whose names begin with `prefix`, in the order of their numbers.
pub(super) fn files(dir: &Path, prefix: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).expect("it is ours").flatten();
    let mut paths: Vec<_> = entries
        .filter(|it| it.file_name().to_string_lossy().starts_with(prefix))
        .map(|it| it.path())
        .collect();
    paths.sort_by_key(|path| (path.as_os_str().len(), path.clone()));
    paths
}

pub(super) fn flip_job(data: &Path, id: u64) -> PathBuf {
    let (offset, path) = find_body(data, id);
    flip_bits(&path, offset + 100, 1);
    path
}

/// A second call undoes it.
pub(super) fn ruin_record(data: &Path, id: u64) -> PathBuf {
    let (offset, path) = find_body(data, id);
    // The place of a ready job ends with its id and a zero, and the offset of its body follows.
    let fields = [&id.to_le_bytes()[..], &[0], &offset.to_le_bytes()].concat();
    let record = memchr::memmem::find(&fs::read(&path).expect("it is ours"), &fields);
    flip_bit(&path, (record.expect("the record is with its body") + fields.len()) as u64);
    path
}

fn find_body(data: &Path, id: u64) -> (u64, PathBuf) {
    let find = |path: PathBuf| {
        let offset = memchr::memmem::find(&fs::read(&path).ok()?, &body(id).as_bytes()[..20])?;
        Some((offset as u64, path))
    };
    files(&data.join("runs"), "run-").into_iter().find_map(find).expect("the job is cold")
}

/// Flips two bits, because one would be corrected.
pub(super) fn flip_bit(path: &Path, offset: u64) {
    flip_bits(path, offset, 3);
}

fn flip_bits(path: &Path, offset: u64, bits: u8) {
    let (file, mut byte) =
        (File::options().read(true).write(true).open(path).expect("it is ours"), [0]);
    file.read_exact_at(&mut byte, offset).expect("it is ours");
    file.write_all_at(&[byte[0] ^ bits], offset).expect("it is ours");
    file.sync_all().expect("it is ours");
}
