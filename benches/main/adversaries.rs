//! Runs [`beanpole_benches::adversaries`].

fn main() -> std::process::ExitCode {
    beanpole_benches::adversaries::main()
}
