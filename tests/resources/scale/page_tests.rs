//! The cost of a page of tubes does not depend on how many there are.

use std::io::Write;
use std::time::Duration;

use super::scenario::fill;
use super::{CPU_MIN, measure};
use crate::support::{Server, ServerOptions, Target, alone, tube_command};

/// So many pages take long enough for the kernel's steps of 10 ms.
const PAGES: u32 = 200;

#[test]
#[ignore = "release: scale"]
fn a_page_of_tubes_costs_at_most_twice_as_much_with_ten_times_the_tubes() {
    let _alone = alone();
    let [few, many] = [8000, 80_000].map(cpu_for);
    let [one, other] = [few, many].map(|cpu| cpu / PAGES);
    let line = format!("| A page of tube list | {one:.1?} of 8,000 | {other:.1?} of 80,000 |");
    // The output of `eprintln!` is hidden if the test passes.
    writeln!(std::io::stderr(), "\n{line}").expect("stderr is open");
    assert!(many <= 2 * few.max(CPU_MIN), "{line}");
}

/// The server's CPU time for first pages, which also count all tubes and name the paused ones.
fn cpu_for(tubes: u64) -> Duration {
    let data = tempfile::tempdir().expect("a temporary directory");
    let options = ServerOptions { data: Some(data.path().to_owned()), ..Default::default() };
    let mut server = Server::start(Target::Beanpole, options);
    fill(&mut server.connect(), tubes, tubes);
    let tube = |words: &[&str]| measure::command(&mut tube_command(data.path(), words), 0).1;
    tube(&["pause", "t999"]);
    let before = measure::process(server.pid()).cpu;
    for _ in 0..PAGES {
        let page = tube(&["list", "--limit", "100", "--json"]);
        assert!(page.contains(&format!(r#""matching":{},"paused":["t999"]"#, tubes + 1)), "{page}");
    }
    measure::process(server.pid()).cpu - before
}
