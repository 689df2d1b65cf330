//! Tests of the real environment, in one binary, so that they are linked once. Tests that affect the whole process have their own binaries.

mod real_cores;
mod real_cost;
mod real_epoll;
mod real_files;
mod real_preflight;
mod real_tcp;
#[path = "../support/mod.rs"]
mod support;
