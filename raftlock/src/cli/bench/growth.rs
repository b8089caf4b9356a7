//! Tracks the replicas' log size, memory use and elections during a benchmark.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use anyhow::Context;
use raftlock_client::{RequestBuilder, Security};
use serde_json::{Value, json};

use super::cluster::Cluster;
use super::load::round;

/// A run is summarised as this many equal parts, with the maximum of each.
const PARTS: usize = 20;

/// One sample of the cluster's size, taken from the largest replica.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Size {
    /// The number of log segments.
    pub segments: u64,
    /// The size of the log in bytes.
    pub log: u64,
    /// The time since sampling began.
    pub at: Duration,
    /// Resident memory, bytes.
    pub resident: u64,
    /// The sum of all groups' terms. Each election adds at least one.
    pub terms: u64,
}

/// Samples the sizes twice per second for as long as it is polled. That is too seldom to affect the
/// load.
pub async fn watch(cluster: &Cluster, sizes: &mut Vec<Size>) -> anyhow::Result<Infallible> {
    let (asks, began) = (asks(cluster)?, Instant::now());
    loop {
        if let Ok(size) = look_by(&asks, cluster).await {
            let at = began.elapsed();
            sizes.push(Size { at, ..size });
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// Takes one sample.
pub async fn look(cluster: &Cluster) -> anyhow::Result<Size> {
    look_by(&asks(cluster)?, cluster).await
}

/// Builds the status requests for all nodes. This is slow, because it reads certificates.
fn asks(cluster: &Cluster) -> anyhow::Result<Vec<RequestBuilder>> {
    let http = Security::default().http(Some(Duration::from_secs(5)))?;
    let ask = |url: &String| http.get(format!("{url}/v1/status"));
    Ok(cluster.urls.iter().map(ask).collect())
}

async fn look_by(asks: &[RequestBuilder], cluster: &Cluster) -> anyhow::Result<Size> {
    let (mut segments, mut log, mut terms) = (0, 0, 0);
    for ask in asks {
        let ask = ask.try_clone().context("cannot clone the status request")?;
        let status: Value = ask.send().await?.json().await?;
        segments = status["log"]["segments"]
            .as_u64()
            .unwrap_or(0)
            .max(segments);
        log = status["log"]["bytes"].as_u64().unwrap_or(0).max(log);
        let groups = status["groups"].as_array().into_iter().flatten();
        let groups = groups.chain([&status["map"]]);
        terms = terms.max(groups.filter_map(|group| group["term"].as_u64()).sum());
    }
    let resident = cluster.usage().1;
    Ok(Size {
        segments,
        log,
        resident,
        terms,
        ..Size::default()
    })
}

/// The least-squares growth in MiB per hour over the second half of a run. The first half lets the
/// log reach its steady size.
fn slope(sizes: &[Size], bytes: fn(&Size) -> u64) -> Option<f64> {
    let half = &sizes[sizes.len() / 2..];
    let hours = |size: &Size| size.at.as_secs_f64() / 3600.0;
    let middle = half.iter().map(hours).sum::<f64>() / half.len() as f64;
    let spread: f64 = half.iter().map(|size| (hours(size) - middle).powi(2)).sum();
    let rise: f64 = half
        .iter()
        .map(|size| (hours(size) - middle) * bytes(size) as f64)
        .sum();
    (spread > 0.0).then(|| round(rise / spread / f64::from(1 << 20)))
}

/// Summarises the samples: the maximum of each part, the growth rates, and the number of new terms,
/// which is 0 without an election.
pub fn figures(sizes: &[Size]) -> Value {
    let parts = sizes.chunks(sizes.len().div_ceil(PARTS).max(1));
    let most = |of: fn(&Size) -> u64| -> Vec<u64> {
        let largest = |part: &[Size]| part.iter().map(of).max().unwrap_or(0);
        parts.clone().map(largest).collect()
    };
    let ends = sizes.first().zip(sizes.last());
    json!({
        "new_terms": ends.map(|(first, last)| last.terms.saturating_sub(first.terms)),
        "log_segments": most(|size| size.segments),
        "rss_mb": most(|size| size.resident >> 20),
        "log_mb_per_hour": slope(sizes, |size| size.log),
        "rss_mb_per_hour": slope(sizes, |size| size.resident),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_part_of_a_run_shows_its_largest() {
        let size = |segments| Size {
            segments,
            resident: segments << 20,
            log: segments.min(30) << 20,
            at: Duration::from_secs(60 * segments),
            terms: 5 + segments / 25,
        };
        let sizes: Vec<Size> = (0..60).map(size).collect();
        let shown = figures(&sizes);
        assert_eq!(shown["log_segments"].as_array().map(Vec::len), Some(PARTS));
        assert_eq!(
            (&shown["log_segments"][0], &shown["rss_mb"][19]),
            (&json!(2), &json!(59))
        );
        assert_eq!(shown["rss_mb_per_hour"], 60.0);
        assert_eq!(shown["new_terms"], 2);
        assert_eq!(
            shown["log_mb_per_hour"], 0.0,
            "it grew in the first half only"
        );
        assert_eq!(figures(&[])["rss_mb"], json!([]));
    }
}
