//! The images of lock services: recipes from Debian packages, so that no registry is needed.

mod base;
mod build;
mod recipe;
mod say;

pub use self::build::{Image, OURSELVES, agent, ensure, named, remove_leftovers};
pub(crate) use self::recipe::fnv;
pub use self::recipe::{AGENT, RECIPES, Recipe, package_of, recipe_in, recipe_of};
pub use self::say::Say;
