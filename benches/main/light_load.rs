//! Runs [`beanpole_benches::light_load`].

fn main() -> std::process::ExitCode {
    beanpole_benches::light_load::main()
}
