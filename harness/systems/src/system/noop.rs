//! A system without servers, whose worker grants itself every lock. It measures the harness's
//! overhead.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use serde::Deserialize;

use super::{Facts, Params, Service, System, SystemConf, SystemEntry, SystemError, client_params};
use crate::host::{Host, NodeSpec, Site};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Noop {
    #[serde(skip)]
    client: Params,
}

pub(super) const ENTRY: SystemEntry = SystemEntry {
    name: "noop",
    about: "no servers; measures the harness itself",
    make,
};

fn make(mut params: Params) -> Result<Box<dyn System>, SystemError> {
    let client = client_params(&mut params, "noop");
    let _: Noop = super::params("noop", params)?;
    Ok(Box::new(Noop { client }))
}

#[async_trait]
impl System for Noop {
    fn facts(&self) -> Facts {
        Facts {
            fence: true,
            ..Facts::leased("noop")
        }
    }

    fn nodes(&self, _site: &Site) -> Vec<NodeSpec> {
        Vec::new()
    }

    fn client(&self, _site: &Site) -> SystemConf {
        SystemConf {
            name: "noop".into(),
            endpoints: Vec::new(),
            params: self.client.clone(),
        }
    }

    fn port(&self, _node: usize) -> Option<u16> {
        None
    }

    async fn join(&self, _host: &Arc<dyn Host>, _within: Duration) -> Result<Service, SystemError> {
        Ok(Service {
            version: env!("CARGO_PKG_VERSION").into(),
            ..Service::default()
        })
    }
}
