//! No command waits for a frozen member while another answers.

use std::time::Duration;

use rustix::process::Signal;

use crate::support::{Machine, now};

#[test]
fn commands_do_not_wait_for_a_frozen_first_member() {
    let ((first, frozen), others) = (Machine::created(""), [(); 2].map(|()| Machine::new()));
    let _servers = others.each_ref().map(|it| it.join(&first, ""));
    let (operator, token) = (first.log_in("--admin ops"), first.invite("--admin late --uses 2"));
    first.output("cluster transfer 2");
    let times = || {
        let (newcomer, login) = (Machine::new(), format!("login {token}"));
        [
            (&operator, "tube list"),
            (&operator, "top --once"),
            (&operator, "token list"),
            (&newcomer, &login),
        ]
        .map(|(machine, line)| {
            let began = now();
            machine.output(line);
            now() - began
        })
    };
    let usual = times();
    frozen.signal(Signal::STOP).unwrap();
    let slowed = times();
    frozen.signal(Signal::CONT).unwrap();
    println!("the commands took {slowed:?} instead of {usual:?}");
    // A connection attempt times out after 4 s.
    assert!(slowed.iter().zip(usual).all(|(it, usual)| *it < usual + Duration::from_secs(3)));
}
