//! Runs [`beanpole_benches::round_trips`].

fn main() -> std::process::ExitCode {
    beanpole_benches::round_trips::main()
}
