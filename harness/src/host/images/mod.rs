//! Describes the Docker images of lock services: which packages each contains, and what `run.json`
//! records about it. Every host uses these descriptions, but only `docker/build` builds images.

use serde::{Deserialize, Serialize};

mod recipe;
mod say;

pub(super) use self::recipe::SCRIPT;
pub(crate) use self::recipe::{AGENT, RECIPES, fnv, package_of, recipe_in};
pub use self::recipe::{Recipe, recipe_of};
pub use self::say::Say;

/// The path of this program inside a container that runs it.
pub(super) const OURSELVES: &str = "/usr/local/bin/fencepost";

/// The image from which a node was started, as `run.json` records it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Image {
    pub name: String,
    pub id: String,
    /// The image that it was built on; empty where it was not built here.
    pub base: String,
    /// `package version`, as dpkg says.
    pub packages: Vec<String>,
}
