//! The index: all its tests in one binary, so that they are built and linked once.

mod bounds;
mod concurrency;
mod crash;
mod damage;
mod model;
mod salvage;
mod world;
