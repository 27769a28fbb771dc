//! The tests on a simulated disk. They are one program, because each program takes long to build.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod parts;
mod power_cut;
mod settling;
