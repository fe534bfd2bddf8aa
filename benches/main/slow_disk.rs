//! Runs [`beanpole_benches::slow_disk`].

fn main() -> std::process::ExitCode {
    beanpole_benches::slow_disk::main()
}
