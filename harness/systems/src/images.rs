//! Re-exports the functions that build and pull the Docker images of lock services. The images are
//! built from Debian packages, so no registry is needed.
//!
//! The code is in `host/`, because hosts build images and building needs their connection to
//! Docker.

pub(crate) use crate::host::docker::build::remove_leftovers;
pub use crate::host::docker::build::{agent, ensure, named};
pub use crate::host::images::{
    AGENT, Image, RECIPES, Recipe, Say, fnv, package_of, recipe_in, recipe_of,
};
