//! A callback for the progress messages of a long task.

use std::fmt;
use std::sync::Arc;

/// A callback that receives the progress messages of a long task, one line at a time.
#[derive(Clone)]
pub struct Say(Arc<dyn Fn(&str) + Send + Sync>);

impl Say {
    pub fn new(to: impl Fn(&str) + Send + Sync + 'static) -> Self {
        Self(Arc::new(to))
    }

    pub fn line(&self, text: &str) {
        (self.0)(text);
    }
}

impl Default for Say {
    fn default() -> Self {
        Self::new(|text| tracing::info!("{text}"))
    }
}

impl fmt::Debug for Say {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Say")
    }
}
