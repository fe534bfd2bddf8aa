//! Runs [`beanpole_benches::backlog`].

fn main() -> std::process::ExitCode {
    beanpole_benches::backlog::main()
}
