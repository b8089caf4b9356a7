//! The services of a test, as the copies see them.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use fencepost_proxy::Server;
use fencepost_sandbox::{Offsets, Site, has_monotonic_deadline};
use fencepost_systems::host::spawn::find_program;
use fencepost_systems::system::fill;
use tempfile::TempDir;

use super::halt::Halt;
use crate::app::cases::outcome::Outcome;
use crate::app::cases::request::CALLS;
use crate::app::services::{Calls, Service};
use crate::options::App;

/// The port of the stand-in for outside APIs. Few programs listen on it themselves.
const CALLS_PORT: u16 = 18080;

/// A server, and the address at which each copy reaches it.
#[derive(Clone)]
pub(super) struct Door {
    pub service: Arc<str>,
    pub server: Server,
    pub address: SocketAddr,
}

/// A service, with the state of its clocks.
struct Clocked {
    service: Service,
    monotonic_offset: Duration,
}

pub(crate) struct World {
    pub(super) app: App,
    /// The program's command line, with its secrets.
    pub(super) command: Vec<String>,
    pub(super) variables: BTreeMap<String, String>,
    pub(super) doors: Vec<Door>,
    pub(super) site: Site,
    /// How far all wall clocks are ahead.
    pub(super) wall_offset: Duration,
    /// How long a copy may stay busy before its case is given up.
    pub(super) busy_limit: Duration,
    /// Whether moving the services' clocks lets their leases expire.
    pub(super) can_skip_time: bool,
    services: Vec<Clocked>,
    calls: Calls,
    /// How many machines there have been. Each gets another name.
    machines: usize,
    _scratch: TempDir,
}

impl World {
    /// `assignments` are the values of `--env`. The copies keep their own files in `scratch`.
    pub(crate) fn new(
        app: &App,
        (assignments, command): (&[String], &[String]),
        services: Vec<Service>,
        busy_limit: Duration,
        scratch: TempDir,
    ) -> Result<World, Halt> {
        let calls = Calls::start(app.mock.as_deref())?;
        let doors = doors(&services, calls.address());
        let variables = variables(&services, &doors, assignments)?;

        // The folders that the commands or their variables mention stay visible to the copies.
        let program = command
            .first()
            .and_then(|name| find_program(name)?.canonicalize().ok());
        let inherited = std::env::vars_os().map(|(_, value)| value.to_string_lossy().into_owned());
        let mut texts = Vec::from_iter(inherited.chain(variables.values().cloned()));
        texts.extend(command.iter().chain(&app.setup).chain(&app.check).cloned());
        texts.extend(program.map(|path| path.display().to_string()));

        let is_skippable = |service: &Service| {
            service.uses_wall_clock() || !has_monotonic_deadline(&service.pids())
        };
        Ok(World {
            app: app.clone(),
            command: command.into(),
            variables,
            doors,
            site: Site::new(scratch.path(), texts),
            wall_offset: Duration::ZERO,
            busy_limit,
            can_skip_time: services.iter().all(is_skippable),
            services: Vec::from_iter(services.into_iter().map(|service| Clocked {
                service,
                monotonic_offset: Duration::ZERO,
            })),
            calls,
            machines: 0,
            _scratch: scratch,
        })
    }

    pub(crate) fn services(&self) -> impl Iterator<Item = &Service> {
        self.services.iter().map(|clocked| &clocked.service)
    }

    pub(super) fn next_host_name(&mut self) -> String {
        self.machines += 1;
        format!("copy-{}", self.machines)
    }

    /// Makes the present data the state from which every case starts.
    pub(super) async fn save(&mut self) -> Result<(), Halt> {
        self.rewind()?;
        for clocked in &mut self.services {
            clocked.service.save().await?;
        }
        self.forget_restarted_clocks();
        Ok(())
    }

    pub(super) async fn restore(&mut self) -> Result<(), Halt> {
        self.rewind()?;
        let restoring = self
            .services
            .iter_mut()
            .map(|clocked| clocked.service.restore());
        futures_util::future::try_join_all(restoring).await?;
        self.forget_restarted_clocks();
        self.calls.clear();
        Ok(())
    }

    /// Sets the wall clocks right, so that times in the saved data mean the same in every case.
    fn rewind(&mut self) -> Result<(), Halt> {
        if std::mem::take(&mut self.wall_offset).is_zero() {
            return Ok(());
        }
        self.shift_clocks(Duration::ZERO)
    }

    /// A service whose data cannot be read is saved and restored by restarting its servers.
    fn forget_restarted_clocks(&mut self) {
        for clocked in self
            .services
            .iter_mut()
            .filter(|own| !own.service.is_readable())
        {
            clocked.monotonic_offset = Duration::ZERO;
        }
    }

    pub(super) async fn outcome(&mut self) -> Result<Outcome, Halt> {
        let mut outcome = self.calls.outcome()?;
        for clocked in &mut self.services {
            outcome.extend(clocked.service.changes().await?);
        }
        Ok(outcome)
    }

    /// Moves the services' clocks forward, and lets their data expire.
    pub(super) async fn advance(&mut self, time: Duration) -> Result<(), Halt> {
        self.shift_clocks(time)?;
        for clocked in &mut self.services {
            let now = SystemTime::now() + self.wall_offset;
            clocked.service.expire(now).await?;
        }
        Ok(())
    }

    fn shift_clocks(&mut self, time: Duration) -> Result<(), Halt> {
        self.wall_offset += time;
        for clocked in &mut self.services {
            if !clocked.service.uses_wall_clock() {
                clocked.monotonic_offset += time;
            }
            let offsets = Offsets {
                wall: self.wall_offset,
                monotonic: clocked.monotonic_offset,
            };
            offsets.apply(&clocked.service.pids())?;
        }
        Ok(())
    }
}

/// Each server gets its usual port on 127.0.0.1, or the next one that is free.
fn doors(services: &[Service], calls: SocketAddr) -> Vec<Door> {
    let servers = services.iter().flat_map(|service| {
        let servers = service.servers.iter();
        servers.map(|server| (&*service.name, *server, server.address.port()))
    });

    let mut doors = Vec::<Door>::new();
    for (service, server, mut port) in servers.chain([(CALLS, calls.into(), CALLS_PORT)]) {
        while doors.iter().any(|door| door.address.port() == port) {
            port += 1;
        }
        doors.push(Door {
            service: service.into(),
            server,
            address: (Ipv4Addr::LOCALHOST, port).into(),
        });
    }
    doors
}

/// The usual variables of each service, and then those of `--env`.
fn variables(
    services: &[Service],
    doors: &[Door],
    assignments: &[String],
) -> Result<BTreeMap<String, String>, Halt> {
    // A proxy that the user's machine needs does not exist in a copy's network.
    let direct = ["no_proxy", "NO_PROXY"].map(|name| (name.into(), "127.0.0.1,localhost".into()));
    let mut variables = BTreeMap::from(direct);

    let (mut endpoints, mut rest) = (Vec::new(), doors);
    for service in services {
        let (own, others) = rest.split_at(service.servers.len());
        let addresses = Vec::from_iter(own.iter().take(service.endpoints).map(|door| door.address));
        variables.extend(service.variables(&addresses)?);
        endpoints.push(addresses);
        rest = others;
    }

    let value = |name: &str| {
        let (of_lock, of_store) = (endpoints.first()?, endpoints.last()?);
        Some(match name {
            "addr" => of_lock.first()?.to_string(),
            "addrs" => Vec::from_iter(of_lock.iter().map(SocketAddr::to_string)).join(","),
            "host" => of_lock.first()?.ip().to_string(),
            "port" => of_lock.first()?.port().to_string(),
            "store_addr" => of_store.first()?.to_string(),
            "calls_addr" => rest.first()?.address.to_string(),
            _ => return None,
        })
    };
    for (name, text) in assignments.iter().filter_map(|word| word.split_once('=')) {
        variables.insert(name.into(), fill(text, &value));
    }
    Ok(variables)
}
