//! "Can be stopped" means that producers keep their service.

use rustix::process::Signal;

use crate::support::{MEMBER, Machine, PATIENCE, wait_for_log, wait_until};

#[test]
fn the_last_member_that_accepts_puts_cannot_be_stopped() {
    let (first, server) = Machine::created("");
    let hosts = [Machine::new(), Machine::new()];
    let others = hosts.each_ref().map(|host| host.join(&first, ""));
    let check = || first.run(&format!("cluster check {MEMBER}"));
    wait_until("it can be stopped", PATIENCE, || check().code == Some(0));
    others.iter().for_each(|other| other.signal(Signal::USR1).unwrap());
    wait_for_log(|| check().stdout, "cannot be stopped: all other members are draining");
    server.signal(Signal::USR1).unwrap();
    wait_until("its stop changes nothing", PATIENCE, || check().code == Some(0));
}
