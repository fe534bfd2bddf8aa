//! Runs [`beanpole_benches::side_by_side`].

fn main() -> std::process::ExitCode {
    beanpole_benches::side_by_side::main()
}
