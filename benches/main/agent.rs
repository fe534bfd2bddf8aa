//! Runs [`beanpole_benches::agent`].

fn main() -> std::process::ExitCode {
    beanpole_benches::agent::main()
}
