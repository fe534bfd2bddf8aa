//! Runs [`beanpole_benches::refill`].

fn main() -> std::process::ExitCode {
    beanpole_benches::refill::main()
}
