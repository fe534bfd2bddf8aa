//! The `beanpole` command. Its code is in the library, so that internals need not be exported.

fn main() -> std::process::ExitCode {
    beanpole::main()
}
