//! Many runs: what is planned, carried out each in a process of its own, kept as it comes about,
//! and told together.

mod execute;
mod figures;
pub mod folder;
mod gaps;
mod junit;
pub mod limits;
pub mod lost;
pub mod noise;
mod plan;
mod pool;
mod results;
mod row;
pub mod summary;
pub mod table;

pub use self::plan::{Planned, named};
pub use self::pool::{Pool, carry_out};
pub use self::results::{Results, clear};
pub use self::row::{Row, exit_code};
