//! Finds state that a client keeps once, although it needs it for each name.

use super::api::*;

pub(super) struct SecondName {
    pub is_nested: bool,
}

#[async_trait]
impl Step for SecondName {
    fn about(&self) -> About {
        let (name, description) = if self.is_nested {
            (
                "second-name",
                "A acquires a second lock, and releases it first",
            )
        } else {
            (
                "second-name-outlasts",
                "A acquires a second lock, and keeps it after it has released the first",
            )
        };
        About {
            name,
            description,
            ..About::default()
        }
    }

    async fn run(&self, stage: &mut Stage) -> Result<(), Stop> {
        let other = stage.other_name(1);
        stage.let_go(A, &other).await;
        stage.take_named(A, other.clone()).await?;
        if self.is_nested {
            stage.observe(stage.leases(0.2)).await;
            stage.let_go(A, &other).await;
        } else {
            stage.observe(stage.leases(1.2)).await;
            stage.let_go(A, &stage.name.clone()).await;
        }
        Ok(())
    }
}
