//! Runs [`beanpole_benches::failover`].

fn main() -> std::process::ExitCode {
    beanpole_benches::failover::main()
}
