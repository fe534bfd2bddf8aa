//! Runs [`beanpole_benches::size`].

fn main() -> std::process::ExitCode {
    beanpole_benches::size::main()
}
