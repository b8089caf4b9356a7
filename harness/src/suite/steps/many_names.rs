//! Finds names that share state in a client, such as a slot of a hash table.

use super::api::*;

/// More than the 256 slots of a typical table of local locks.
const NAMES: usize = 300;

pub(super) struct ManyNames;

#[async_trait]
impl Step for ManyNames {
    fn about(&self) -> About {
        About {
            name: "many-names",
            description: "A holds several hundred locks at once",
            is_thorough: true,
            is_single: true,
            is_alone: true,
            has_long_lease: true,
            ..About::default()
        }
    }

    async fn run(&self, stage: &mut Stage) -> Result<(), Stop> {
        for number in 1..NAMES {
            // A server may limit a client's connections or sessions.
            if stage.take_named(A, stage.other_name(number)).await.is_err() {
                stage
                    .notes
                    .push(format!("A client could hold only {number} locks at once."));
                break;
            }
        }
        Ok(())
    }
}
