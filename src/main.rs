//! The `beanpole` command. Its code is in the library, so that internals need not be exported.

fn main() -> std::process::ExitCode {
    beanpole_system::memory::share_arena_if_limited();
    beanpole::main()
}
