//! Describes the Docker images of lock services: which packages each contains, and what `run.json`
//! records about it. Every host uses these descriptions, but only `docker/build` builds images.

use serde::{Deserialize, Serialize};

mod recipe;
mod say;

pub(super) use self::recipe::SCRIPT;
pub use self::recipe::{AGENT, RECIPES, Recipe, fnv, package_of, recipe_in, recipe_of};
pub use self::say::Say;

/// The path of this program inside a container that runs it.
pub(super) const OURSELVES: &str = "/usr/local/bin/fencepost";

/// The image from which a node was started, as `run.json` records it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Image {
    pub name: String,
    pub id: String,
    /// The base image, or empty if Fencepost did not build this image.
    pub base: String,
    /// The installed packages as `package version`, according to dpkg.
    pub packages: Vec<String>,
}
