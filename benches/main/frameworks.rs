//! Runs [`beanpole_benches::frameworks`].

fn main() -> std::process::ExitCode {
    beanpole_benches::frameworks::main()
}
