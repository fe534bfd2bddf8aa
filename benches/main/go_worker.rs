//! Runs [`beanpole_benches::go_worker`].

fn main() -> std::process::ExitCode {
    beanpole_benches::go_worker::main()
}
