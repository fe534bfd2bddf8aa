//! Peers that have lost all their data, and form a new cluster.

use super::scene::{APP, OPERATOR, Scene};
use crate::support::{Machine, PATIENCE, wait_until};

const PUT: &str = "put 0 0 600 1\r\nx";

fn is_replaced(scene: &Scene, host: usize) -> bool {
    scene.command(host, "cluster status").contains("the queue was replaced")
}

#[test]
fn a_queue_that_forms_again_under_an_agent_is_a_problem_until_that_is_dismissed() {
    let scene = Scene::new(3);
    scene.declare(3, &format!("{APP}{OPERATOR}"));
    scene.form();
    let (agent, laptop) = (scene.agent(), Machine::new());
    let log_in = || laptop.output(&format!("login {}", scene.access("alice")));
    let form_again = || {
        (0..3).for_each(|host| scene.wipe(host));
        scene.form();
    };
    agent.connect().expect(PUT, "INSERTED 1");
    assert!(!is_replaced(&scene, 0));

    form_again();
    agent.until_reply("peek 1", "NOT_FOUND");
    agent.until_reply(PUT, "INSERTED");
    scene.kill(0);
    scene.start(0);
    scene.until_voting(3);
    assert!((0..3).all(|host| is_replaced(&scene, host)));
    log_in();
    assert_eq!(laptop.run("cluster status --fail-on problem").code, Some(1));
    for (options, expected) in [("", false), (" --undo", true), ("", false)] {
        laptop.output(&format!("cluster dismiss queue-replaced{options}"));
        assert!((0..3).all(|host| is_replaced(&scene, host) == expected), "{options}");
    }

    // Like `docker compose down -v`, which a developer's login outlives.
    drop(agent);
    form_again();
    log_in();
    scene.agent().until_reply(PUT, "INSERTED");
    assert!(!is_replaced(&scene, 0));
}

#[test]
fn a_queue_that_forms_again_after_a_restore_is_a_problem_although_agents_refuse_it() {
    let scene = Scene::new(3);
    scene.declare(1, APP);
    let start = || {
        scene.start(0);
        scene.until_voting(1);
    };
    start();
    let agent = scene.agent();
    agent.connect().expect(PUT, "INSERTED 1");
    scene.command(0, "backup --to copy");
    scene.wipe(0);
    let port = scene.hosts[0].port;
    scene.command(0, &format!("restore --from copy --address 127.0.0.1 --port {port} --no-start"));
    start();
    agent.until_reply("peek 1", "FOUND 1");
    assert!(!is_replaced(&scene, 0));
    scene.wipe(0);
    start();
    wait_until("the agent has reported it", PATIENCE, || is_replaced(&scene, 0));
}
