#!/usr/bin/env python3
"""Packs the files that a released program has written, for the tests beside this file.

    make.py PROGRAM FOLDER [SCENE ..]

makes FOLDER (say `format-7`) with an archive for each scene, and beside it what PROGRAM itself says
of a copy of it: a transcript (SCENE.txt), answers to commands (SCENE.json), or both. An archive is
written once, by the release that its folder is named after, and never again: nobody's data is
written anew either. PROGRAM must be 0.7.0 or later, libfaketime, strace and tzdata must be
installed, and `unshare --map-root-user --mount` must be allowed. Do not run the tests meanwhile,
because they use the same addresses.

What a scene holds must mean the same in ten years: a delay or a pause is either over before the
copy is looked at, or lasts for more than a hundred years. So does the time to run of what is
reserved at the end: else it would depend on the day whether it ran out or its connection was lost.
Invitations stay open for 26 years, and the CA of `cluster create` is valid for 27.
"""

import shutil
import sys
import tarfile
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

sys.dont_write_bytecode = True

from generator import (
    action_scenes,
    agent_scenes,
    declared_scenes,
    disk_scenes,
    history_scenes,
    operated_scenes,
    overrun_scenes,
    pattern_scenes,
    pool_scenes,
    queue_scenes,
    transfer_scenes,
)
from generator.answers import Answers
from generator.harness import Client, Server, wait_until
from generator.operated_scenes import member_data, member_hosts, single_flags, single_operator
from generator.transcript import what_is_given_out, what_is_there

# Longer than a connection that was lost is waited for.
SETTLES_WITHIN = 5
# Stands for the directory of an archive in its configuration files. The tests know it too.
ROOT = "@ROOT@"
# A copy of a data directory does not need its spares. They are most of its size, so only these archives have them.
SCENES_WITH_SPARES = ("spares", "full", "killed", "members")


def record_queue(program, home, scene, stem):
    flags = scene(program, home)
    contents = ["secret"] * (home / "secret").exists()
    contents += [f"{at}/data" for at in range(1, len(flags) + 1)]
    pack(home, ["backup"] if scene is queue_scenes.backup else contents, stem)
    servers = queue_scenes.start_all(program, home, flags)
    client = settled(servers[0].client())
    stem.with_suffix(".txt").write_text(what_is_there(client) + "\n" + what_is_given_out(client))
    for server in servers:
        server.kill()


def record_single(program, home, scene, stem, use: Callable[[Answers], None] = Answers.use_everything):
    secrets, flags = scene(program, home), single_flags(home)
    contents = ["tokens", "backup" if scene is operated_scenes.created_backup else "1/data"]
    pack(home, contents + ["graphs.json"] * (home / "graphs.json").exists(), stem)
    server = Server(program, home / "1", flags)
    client = settled(server.client())
    there = what_is_there(client)
    answers = Answers(single_operator(program, home), server.client, secrets)
    use(answers)
    stem.with_suffix(".json").write_text(answers.text())
    # Its many jobs are all alike, and would make a long transcript.
    if scene is not overrun_scenes.abandoned:
        stem.with_suffix(".txt").write_text(there + "\n" + what_is_given_out(client))
    server.kill()


def record_cluster(program, home, scene, stem, use: Callable[[Answers], None] = Answers.use_created, held: int = 0):
    secrets, members = scene(program, home), member_hosts(program, home)
    hosts = sorted(str(state.relative_to(home)) for state in home.glob("*/beanpole"))
    pack(home, hosts + [it for it in ("backup", "declaration") if (home / it).exists()], stem)
    if (home / "declaration").exists():
        declared_scenes.start_all(members, home)
    else:
        for member in members:
            member.start("--config", str(member_data(member) / "config.toml"))
    for member in members:
        member.wait_for("ready, listening")

    def connect():
        return Client(member_data(members[0]) / "client.sock")

    settled(connect(), held)
    answers = Answers(operated_scenes.remote_operator(program, home), connect, secrets)
    use(answers)
    stem.with_suffix(".json").write_text(answers.text())
    for member in members:
        member.kill()


SCENES = {
    queue_scenes.killed: record_queue,
    queue_scenes.overlapping: record_queue,
    queue_scenes.kept: record_queue,
    queue_scenes.members: record_queue,
    queue_scenes.rules: record_queue,
    queue_scenes.backup: record_queue,
    operated_scenes.operated: record_single,
    operated_scenes.created: record_cluster,
    operated_scenes.created_backup: record_single,
    operated_scenes.rotated: record_cluster,
    pool_scenes.pools: partial(record_single, use=Answers.use_pools),
    declared_scenes.declared: partial(record_cluster, use=Answers.use_declared),
    transfer_scenes.staged: partial(record_single, use=Answers.resume_transfers),
    history_scenes.history: partial(record_single, use=Answers.look_at_finished_jobs),
    operated_scenes.maintained: partial(record_cluster, use=Answers.look),
    disk_scenes.repaired: partial(record_cluster, use=Answers.use_repaired),
    disk_scenes.repairing: partial(record_cluster, use=Answers.use_repaired),
    disk_scenes.full: record_queue,
    overrun_scenes.overdue: partial(record_single, use=Answers.look_at_jobs),
    overrun_scenes.abandoned: partial(record_single, use=Answers.count_failed_jobs),
    overrun_scenes.frozen: partial(record_cluster, use=Answers.look_at_jobs),
    pool_scenes.shared: partial(record_single, use=Answers.use_shared_pools),
    pool_scenes.timed: partial(record_single, use=Answers.use_timed_pools),
    pattern_scenes.inherited: partial(record_single, use=Answers.use_inherited_rules),
    declared_scenes.declared_rules: partial(record_cluster, use=Answers.use_declared_rules),
    action_scenes.actions: partial(record_single, use=Answers.use_actions),
    disk_scenes.spares: record_queue,
    disk_scenes.unreadable: partial(record_single, use=Answers.use_unreadable),
    disk_scenes.outdated: partial(record_cluster, use=Answers.use_repaired),
    agent_scenes.shared_agents: partial(record_cluster, use=Answers.look_at_shared_agents),
    agent_scenes.silent: partial(record_cluster, use=Answers.release_silent_jobs, held=3),
}


def settled(client, held: int = 0):
    """Waits until the jobs of lost connections have returned. Silent agents keep the other `held` jobs."""
    time.sleep(SETTLES_WITHIN)
    field = "current-jobs-reserved"
    wait_until(f"{held} jobs are reserved", lambda: client.fields("stats", field) == f"{field}={held}")
    return client


def pack(home, contents, stem):
    """Archives these paths below `home`, without sockets, owners and the path of `home` itself."""

    def portable(entry):
        if Path(entry.name).name.startswith(("spare-", "blank-")) and stem.name not in SCENES_WITH_SPARES:
            return None
        if entry.isfile():
            assert bytes(home) not in (home / entry.name).read_bytes(), f"{entry.name} has a path"
        entry.uid, entry.gid, entry.uname, entry.gname, entry.mtime = 0, 0, "", "", 0
        return entry

    configs = {file: file.read_text() for file in home.glob("*/beanpole/member/*.toml")}
    for file, text in configs.items():
        file.write_text(text.replace(str(home), ROOT))
    with tarfile.open(stem.with_suffix(".tar.gz"), "x:gz") as archive:
        for path in contents:
            archive.add(home / path, path, filter=portable)
    for file, text in configs.items():
        file.write_text(text)


def main():
    program, folder, names = shutil.which(sys.argv[1]), Path(sys.argv[2]), sys.argv[3:]
    assert program, f"{sys.argv[1]} is not a program"
    program = str(Path(program).absolute())
    scenes = {scene.__name__.replace("_", "-"): scene for scene in SCENES}
    folder.mkdir(exist_ok=bool(names))
    for name in names or scenes:
        with tempfile.TemporaryDirectory(prefix="bp-") as scratch:
            SCENES[scenes[name]](program, Path(scratch), scenes[name], folder / name)


if __name__ == "__main__":
    main()
