//! Keeps the IP address of a user's container the same when a fault restarts it. Docker assigns the
//! lowest free address, so idle placeholder containers ("seats") occupy the lower ones during the
//! restart.

use std::collections::HashMap;
use std::net::Ipv4Addr;
use std::path::Path;

use bollard::Docker as Engine;
use bollard::models::{ContainerCreateBody, ContainerInspectResponse, HostConfig};
use bollard::query_parameters::{
    CreateContainerOptions, InspectContainerOptions, RemoveContainerOptionsBuilder,
    StartContainerOptions,
};

use super::engine::{LABEL, docker_error};
use super::idle;
use crate::host::error::HostError;
use crate::host::running::address;

/// The most placeholder containers to start. Needing more would mean that other containers have
/// left the network.
const MOST: usize = 16;

pub(in crate::host) struct Seats<'a> {
    pub engine: &'a Engine,
    pub run_id: &'a str,
    pub network: &'a str,
    /// The placeholders' image. Any local image works, because none of its programs is run.
    pub image: &'a str,
}

impl Seats<'_> {
    /// Occupies the free addresses below `addr`. The caller must remove the run's containers once
    /// the user's container has started.
    ///
    /// # Errors
    /// If Docker fails to create or start a container.
    pub(crate) async fn take_below(&self, addr: Ipv4Addr, scratch: &Path) -> Result<(), HostError> {
        let idle = idle::write(scratch).map_err(HostError::io(scratch.display()))?;
        for _ in 0..MOST {
            let failed = |e: bollard::errors::Error| docker_error("a placeholder container", &e);
            let body = self.body(&idle);
            let made = self
                .engine
                .create_container(None::<CreateContainerOptions>, body);
            let id = made.await.map_err(failed)?.id;
            let none = None::<StartContainerOptions>;
            self.engine
                .start_container(&id, none)
                .await
                .map_err(failed)?;
            let none = None::<InspectContainerOptions>;
            let seen = self.engine.inspect_container(&id, none).await;
            if !self.below(&seen.map_err(failed)?, addr) {
                let force = RemoveContainerOptionsBuilder::default().force(true).v(true);
                let gone = self.engine.remove_container(&id, Some(force.build()));
                return gone.await.map_err(failed);
            }
        }
        Ok(())
    }

    fn below(&self, seen: &ContainerInspectResponse, addr: Ipv4Addr) -> bool {
        address(seen, self.network).is_some_and(|at| at < addr)
    }

    fn body(&self, idle: &Path) -> ContainerCreateBody {
        let label = (LABEL.to_string(), self.run_id.to_string());
        ContainerCreateBody {
            image: Some(self.image.into()),
            entrypoint: Some(vec![idle::INSIDE.into()]),
            cmd: Some(Vec::new()),
            labels: Some(HashMap::from([label])),
            host_config: Some(HostConfig {
                binds: Some(vec![idle::bind(idle)]),
                network_mode: Some(self.network.into()),
                ..HostConfig::default()
            }),
            ..ContainerCreateBody::default()
        }
    }
}
