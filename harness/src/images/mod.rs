//! The images of lock services: recipes from Debian packages, so that no registry is needed.

mod base;
mod build;
mod recipe;
mod say;

pub use build::{Image, OURSELVES, agent, ensure, named, remove_leftovers};
pub(crate) use recipe::fnv;
pub use recipe::{AGENT, RECIPES, Recipe, package_of, recipe_in, recipe_of};
pub use say::Say;
