//! Has no code. Cargo unifies the features of the packages that it builds, so with `--workspace` the manifest of this one
//! enables all suites of `tests/integration.rs`.
