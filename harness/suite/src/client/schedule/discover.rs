//! Tries the lock out before any test case runs, to learn its features, such as renewal, and how
//! long its operations take. It then chooses a lease that is long enough for this client, unless
//! the user or the lock has fixed one.
//!
//! The trial has these steps. A is the client under test, and B is its rival.
//!
//! - A acquires a free lock. The grant shows whether the lock has a lease and a fencing token.
//! - A acquires, renews and releases alone, which shows the latency and the requests of each call.
//! - A tries for a lock that B holds, which shows how the client reports a refusal.
//!
//! If the lease turns out to be too short, the trial is repeated with a new worker and a longer
//! lease. A *command* is a lock that is a command-line program, with one process for each hold.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use fencepost_history::Refusal;
use fencepost_proxy::RequestId;
use fencepost_systems::system::{Facts, Which};
use fencepost_testbed::worker::launch;
use fencepost_workloads::protocol::{Answer, Granted, Hello};

use super::diagnose::{self, FirstGrant};
use super::rivals::Rivals;
use super::{calibrate, seating};
use crate::client::driver::{ClientCase, call_site, calls, cleanup, releases, request_renewal};
use crate::lock::Actor::{A, B};
use crate::lock::{Actor, LONG_LEASE, Lock, SLACK, Terms};
use crate::options::Options;
use crate::workers::proof::Stop;
use crate::workers::recorder::Outcome;
use crate::workers::{Cluster, Process, Worker, now};

/// How often an acquire of a free lock is tried. A client with short timeouts has errors on a busy
/// machine.
const ATTEMPTS: u32 = 3;

/// How many times a free lock is acquired and released to measure the latency.
const CYCLES: usize = 2;

/// A client counts as blocking if its try has not returned after this long, or after a lease.
const BLOCKS_AFTER: Duration = Duration::from_secs(2);

/// The test's first worker process, which is used to learn the lock's features and timing.
pub(crate) struct Probe {
    /// The driver of the trial. Its `lock` field holds what was learned.
    pub driver: ClientCase,
    pub worker: Arc<Worker>,
    /// The worker's response to `init`, with its promises.
    pub hello: Hello,
    /// The shortest lease in which the client can get through a case.
    needed_lease: Duration,
}

/// The parts of the test that are needed to try out a lock.
struct Setting<'a> {
    cluster: &'a Arc<Cluster>,
    options: &'a Options,
    rivals: &'a Rivals,
    log: &'a Path,
}

/// Tries the lock out, and returns the worker and the findings of the last trial.
///
/// # Errors
/// A sentence that says why the worker cannot be tested.
pub(crate) async fn discover(
    cluster: &Arc<Cluster>,
    options: &Options,
    rivals: &Rivals,
    dir: &Path,
) -> Result<Probe, String> {
    let setting = Setting {
        cluster,
        options,
        rivals,
        log: &dir.join("logs/probe.log"),
    };

    // The lease comes from `--ttl`, or from a measurement if the command has a fixed one.
    let is_fixed = setting.has_fixed_lease();
    let fixed = match options.ttl {
        None if is_fixed => setting.fixed_lease().await?,
        _ => None,
    };
    let ttl = options.ttl.or(fixed.map(|fixed| fixed.lease));
    let may_choose = ttl.is_none() && !is_fixed;

    // The second argument of `examine` numbers the trials, so that each has its own lock name.
    let mut probe = match setting.examine(ttl, 1).await {
        // A client may reject a grant whose lease ended before its response arrived. A slow failure
        // is therefore tried again, with a lease of four times its duration.
        Err(failure) if may_choose && failure.is_slow => {
            setting.examine(Some(failure.took * 4), 2).await
        }
        examined => examined,
    }
    .map_err(|failure| diagnose::with_login(failure.why, cluster))?;

    if may_choose && probe.needed_lease > probe.driver.lock.lease {
        let longer = setting.examine(Some(probe.needed_lease), 3).await;
        probe = longer.map_err(|failure| failure.why)?;
    }

    // The measurement of a fixed lease has already shown how long a crashed holder's lock lasts.
    if let Some(FixedLease { lease, lasted }) = fixed {
        let expiry = &probe.driver.lock.measured.expiry;
        let _ = expiry.set(Some(lasted.div_duration_f64(lease)));
    }
    Ok(probe)
}

/// The measured lease of a command whose arguments do not let the test choose one.
#[derive(Clone, Copy)]
struct FixedLease {
    lease: Duration,
    /// For how long the lock of a killed command stayed taken.
    lasted: Duration,
}

/// The reason why a trial failed, and what is needed to decide whether a longer lease may help.
struct Failure {
    why: String,
    /// How long the last acquire took.
    took: Duration,
    /// Whether the worker connected, but its acquire failed after more than half a lease.
    is_slow: bool,
}

impl From<String> for Failure {
    fn from(why: String) -> Failure {
        Failure {
            why,
            took: Duration::ZERO,
            is_slow: false,
        }
    }
}

impl Setting<'_> {
    /// Whether the lock is a command that is not told which lease to request, on a service that has
    /// leases.
    fn has_fixed_lease(&self) -> bool {
        let (worker, cluster) = (&self.options.worker, self.cluster);
        let is_untold = launch::is_command_lock(worker) && !launch::takes_lease(worker);
        is_untold && cluster.facts.lease && cluster.endpoints() > 0
    }

    /// Starts a worker for client A. `number` goes into the lock's name.
    async fn open(&self, lock: &Lock, number: u32) -> Result<Probe, String> {
        let name = format!("fp{}-probe{number}", self.cluster.run_id);
        let mut driver = ClientCase::new(lock, &name, None);
        let started = seating::start(self.cluster, &mut driver, A, lock.ttl, self.log);
        let (worker, hello) = started.await?;
        Ok(Probe {
            driver,
            worker,
            hello,
            needed_lease: Duration::ZERO,
        })
    }

    /// Makes one trial: starts a worker, and measures the lock with the lease `ttl` or with the
    /// default lease. `number` gives the trial a lock name of its own.
    async fn examine(&self, ttl: Option<Duration>, number: u32) -> Result<Probe, Failure> {
        let (cluster, options) = (self.cluster, self.options);
        // A lease that the test chooses is a whole number of seconds, which every service grants.
        let whole = |ttl: Duration| Duration::from_secs(ttl.as_secs_f64().ceil() as u64);
        let ttl = options.ttl.or(ttl.map(whole));
        let mut service = Lock::of_service(cluster.facts.clone(), cluster.endpoints(), ttl);
        // A worker may need the lease to make its client, before it can promise that it has one.
        if !options.worker.is_empty() && !launch::is_command_lock(&options.worker) {
            service.ttl = Some(service.lease);
        }

        // The worker's promises can change the lease to request, in which case it starts again.
        let mut probe = self.open(&service, number).await?;
        if probe
            .hello
            .store
            .as_ref()
            .is_some_and(|store| store.without_lock)
        {
            return Ok(probe);
        }
        let mut lock = service.declared(&probe.hello, ttl);
        if lock.ttl != service.ttl {
            probe = self.open(&lock, number).await?;
        }

        let shortest = lock.facts.min_ttl_ms;
        if let Some(ttl) = lock.ttl.filter(|ttl| ttl.as_millis() < shortest.into()) {
            let why =
                format!("--ttl {ttl:?} is too short: the lock grants no lease below {shortest} ms");
            return Err(why.into());
        }
        probe.driver.learn(&lock);
        let (granted, cold) = self.first_grant(&mut probe).await?;

        // A command that does not renew is examined again as such. `discover` uses the trial
        // numbers up to 3, so adding 3 gives an unused one.
        if self.is_unrenewed_command(&mut probe.driver).await {
            cluster.tell_commands_not_to_renew();
            return Box::pin(self.examine(ttl, number + 3)).await;
        }

        self.learn_setting(&mut lock, &probe, &granted);
        probe.driver.learn(&lock);

        // Measure A alone, while new rivals start with what is now known about the lock.
        self.rivals.retire().await;
        let mut times = Times {
            cold,
            ..Times::default()
        };
        let (seats, measured) = tokio::join!(
            self.rivals.seats(cluster, &lock),
            measure_alone(&mut probe.driver, &mut times)
        );
        if times.was_silent {
            return Err(diagnose::bypass("acquire", &lock, options).into());
        }

        seats?.assign(&mut probe.driver);
        // If the lock does not work, the cases show why.
        if measured.is_ok() {
            let _ = measure_refusal(&mut probe.driver, &mut times).await;
        }

        if let Some(failure) = calls::diagnose_worker(&mut probe.driver).await {
            return Err(failure.into());
        }

        let lock = &mut probe.driver.lock;
        // Some locks expire only for a waiter that watches them for a whole lease. Cases wait for
        // `calibrate` to test that only if the client may implement the expiry itself: the service
        // has no leases, or the client renews a short lease that its requests do not show. With a
        // service's long lease, a wait for the measurement would slow every test down.
        let hides_short_lease =
            lock.facts.self_renewing && !lock.shows_lease && lock.lease <= SLACK;
        lock.may_need_watching = lock.may_need_inspection()
            && !options.servers
            && (!cluster.facts.lease || hides_short_lease);
        probe.needed_lease = times.needed_lease(&probe.driver.lock);
        Ok(probe)
    }

    /// Whether the lock is a command that does not renew its lease, which shows when it sends
    /// nothing for that whole lease.
    async fn is_unrenewed_command(&self, driver: &mut ClientCase) -> bool {
        let (lock, is_command) = (&driver.lock, launch::is_command_lock(&self.options.worker));
        if !is_command || !lock.facts.self_renewing || !lock.facts.lease || lock.endpoints == 0 {
            return false;
        }

        let sent_before = driver.proxy().capture().exchanges.len();
        let end = now() + lock.lease;
        let has_sent = |driver: &ClientCase| driver.proxy().capture().exchanges.len() > sent_before;
        driver.observe(end, has_sent).await == Ok(false)
    }

    /// Acquires a free lock, and returns the grant and its latency, or why the worker cannot.
    async fn first_grant(&self, probe: &mut Probe) -> Result<(Granted, Duration), Failure> {
        let driver = &mut probe.driver;
        let taken = take(driver, A).await;
        let took = last_duration(driver, A);
        if let Some(failure) = driver.recorder.failure.clone() {
            return Err(failure.into());
        }

        let first = FirstGrant::of(driver, taken.as_ref().err().cloned());
        match taken {
            Ok(granted) if first.has_connected || driver.lock.endpoints == 0 => Ok((granted, took)),
            taken => Err(Failure {
                why: first.explain(&driver.lock, self.options, &probe.worker),
                took,
                is_slow: taken.is_err() && first.has_connected && took > driver.lock.lease / 2,
            }),
        }
    }

    /// Records in `lock` what the worker promises, and what its first acquire has shown.
    fn learn_setting(&self, lock: &mut Lock, probe: &Probe, granted: &Granted) {
        // A user's lock need not have the modes that its service has.
        if !self.options.worker.is_empty() {
            lock.promised = probe.hello.promises.over(Facts::default());
        }

        let promised = &probe.hello.promises;
        lock.synchronised_clocks = promised.synchronised_clocks == Some(true);
        lock.cannot_wait = promised.waits == Some(false);
        lock.is_command = launch::is_command_lock(&self.options.worker);
        lock.has_fixed_lease = self.has_fixed_lease();
        lock.service_ends_leases = self.cluster.facts.lease && lock.endpoints > 0;
        lock.is_reusable = promised.reusable == Some(true);
        if let Some(service) = &self.cluster.service {
            lock.operator = service.operator();
            lock.has_maintenance = !service.maintenance().is_empty();
        }
        lock.owns_servers = self.cluster.own_nodes > 0;

        let of_file = self.options.system.as_ref().and_then(Which::own_promises);
        lock.fence_declared |=
            lock.facts.fence && of_file.is_some_and(|own| own.fence == Some(true));
        lock.facts.fence = granted.fence.is_some() || lock.fence_declared;
        lock.facts.lease = granted.ttl_ms.is_some();
        match granted.ttl_ms {
            Some(ms) => lock.lease = Duration::from_millis(ms.max(1)),
            // Without a server or a lease, only the end of its process can free a crashed holder's
            // lock.
            None if lock.endpoints == 0 => {
                lock.facts.ends_with_connection = promised.ends_with_connection.unwrap_or(true);
            }
            None => {}
        }

        // A client uses a quorum, as Redlock does, if it sends the lock's name to each of at least
        // three servers that have no leader.
        let capture = probe.worker.proxy().capture();
        let is_asked = |server| {
            let exchanges = capture.exchanges.iter().filter(|e| e.server == server);
            let mut requests = exchanges.filter_map(|e| e.request.as_ref());
            requests.any(|request| request.text.contains(&*probe.driver.name))
        };
        let is_leaderless = self.cluster.service.as_ref().is_some_and(|s| !s.leads());
        lock.uses_quorum =
            is_leaderless && lock.endpoints >= 3 && (0..lock.endpoints).all(is_asked);
        lock.requests_contain_key = (0..probe.worker.proxy().addresses().len()).any(is_asked);
    }

    /// Measures the command's own lease. Returns `None` if the command cannot acquire a free lock.
    async fn fixed_lease(&self) -> Result<Option<FixedLease>, String> {
        const LONGEST: Duration = Duration::from_secs(90);
        let lock = Lock::of_service(self.cluster.facts.clone(), self.cluster.endpoints(), None);
        let mut driver = self.open(&lock, 0).await?.driver;
        if take(&mut driver, A).await.is_err() {
            return Ok(None);
        }
        seating::start(self.cluster, &mut driver, B, lock.ttl, self.log).await?;
        let lasted = calibrate::expiry(&mut driver, LONGEST).await.ok_or(
            "a killed command kept its lock for 90 s; pass it {ttl}, or give its lease with --ttl",
        )?;
        let lease = Duration::from_secs((lasted + SLACK / 4).as_secs()).max(lock.lease);
        eprintln!(
            "The command's lease lasts about {lease:?}. A command that takes {{ttl}} is tested faster."
        );
        Ok(Some(FixedLease { lease, lasted }))
    }
}

/// Measurements from the trial of a lock that the cases themselves do not need.
#[derive(Default)]
struct Times {
    /// The shortest first acquire of a client, which includes its connection.
    cold: Duration,
    /// An acquire of a connected client sent no request through the proxy.
    was_silent: bool,
}

impl Times {
    /// The shortest usable lease. It must outlast a rival's first acquire and several further
    /// operations: six plain calls, two first acquires, or three refusals (five if the holder
    /// cannot renew). It must also be twice the time by which the service may end a lease early.
    fn needed_lease(&self, lock: &Lock) -> Duration {
        let refusals = if lock.can_hold() { 3 } else { 5 };
        let needs = [
            6 * lock.latency,
            2 * self.cold,
            refusals * lock.refusal.unwrap_or_default(),
            2 * Duration::from_millis(lock.facts.granularity_ms),
        ];
        needs.into_iter().max().unwrap_or_default()
    }
}

/// How long the actor's last call took, or zero if there is none or it has not returned.
fn last_duration(driver: &ClientCase, actor: Actor) -> Duration {
    let call = driver
        .recorder
        .calls
        .last_of(actor)
        .map(|call| &driver.recorder.calls[call]);
    let took = call.and_then(|call| Some(call.result.as_ref()?.0 - call.invoked));
    took.unwrap_or_default()
}

/// Acquires a free lock, and returns the grant or the last error.
async fn take(driver: &mut ClientCase, actor: Actor) -> Result<Granted, String> {
    let (key, wait) = (driver.name.clone(), driver.lock.leases(2.0));
    let mut error = String::new();
    for _ in 0..ATTEMPTS {
        let call = calls::start_acquire(driver, actor, &key, Terms::USUAL, wait);
        let call = call.map_err(|stop| stop.to_string())?;
        match calls::response(driver, call)
            .await
            .map_err(|_| "no response")?
        {
            Answer::Granted(granted) => return Ok(granted),
            Answer::Fail(why) | Answer::Info(why) => error = why.to_string(),
            _ => {}
        }
        let pause = driver.sleep_until(now() + driver.lock.lease / 10);
        pause.await.map_err(|stop| stop.to_string())?;
    }
    Err(format!("{actor} could not acquire a free lock: {error}"))
}

/// Measures client A's operations without rivals. A must hold its first lock. Each cycle uses a new
/// lock name, because a broken release may leave the previous lock taken.
async fn measure_alone(driver: &mut ClientCase, times: &mut Times) -> Result<(), Stop> {
    driver.lock.renews = driver.lock.facts.lease && renews(driver).await?;
    if driver.lock.facts.self_renewing && driver.lock.endpoints > 0 {
        driver.lock.polls = find_polls(driver).await?;
    }
    releases::release(driver, A, &driver.name.clone()).await?;

    // `refusals` counts the cycles in which a try without a wait did not get the free lock.
    let (mut latencies, mut refusals) = (Vec::new(), 0);
    for number in 1..=CYCLES {
        let key = driver.other_key(number);
        driver.name = key.clone();
        let first_exchange = driver.proxy().capture().exchanges.len();

        // The first cycle requests a long lease, to see whether the worker honours that.
        let terms = Terms {
            is_long: number == 1 && !driver.lock.has_fixed_lease,
            ..Terms::USUAL
        };
        let call = calls::start_acquire(driver, A, &key, terms, Duration::ZERO)?;
        if let Answer::Granted(granted) = calls::response(driver, call).await? {
            let lease = Duration::from_millis(granted.ttl_ms.unwrap_or(0));
            driver.lock.takes_any_lease |= lease > 2 * driver.lock.lease;
        } else {
            take(driver, A).await.map_err(Stop::Missing)?;
            refusals += 1;
        }
        let acquire = last_duration(driver, A);

        // The requests show the lease if the long acquire contains its length. If the usual acquire
        // contains the same number, that number is not the long lease.
        let has_number = names_long_lease(driver, first_exchange);
        if terms.is_long {
            driver.lock.shows_lease = has_number && driver.lock.takes_any_lease;
        } else if has_number {
            driver.lock.shows_lease = false;
        }
        driver.lock.acquire = calls::requests_since(driver, first_exchange);
        times.was_silent = driver.lock.endpoints > 0 && driver.lock.acquire.is_empty();

        // Record the requests of a renewal and of a release.
        if driver.lock.renews && !driver.lock.facts.self_renewing {
            let first_exchange = driver.proxy().capture().exchanges.len();
            request_renewal(driver).await?;
            driver.lock.renewal = calls::requests_since(driver, first_exchange);
        }
        let first_exchange = driver.proxy().capture().exchanges.len();
        releases::release(driver, A, &key).await?;
        driver.lock.release = calls::requests_since(driver, first_exchange);
        latencies.push(acquire.max(last_duration(driver, A)));
    }

    // If no try got the free lock, every later try is allowed a short wait.
    if refusals == CYCLES {
        driver.lock.least_wait = driver.lock.lease / 4;
    }
    driver.lock.latency = latencies.into_iter().min().unwrap_or_default();

    // The cycles have used the locks 1 and 2.
    driver.name = driver.other_key(3);
    driver.lock.helpers = call_site::find_helpers(driver).await?;
    Ok(())
}

/// Finds the requests that the worker sends to check whether it still holds the lock. It checks
/// before each response to a ping, which is more often than any library renews.
async fn find_polls(driver: &mut ClientCase) -> Result<Vec<String>, Stop> {
    const PINGS: usize = 5;
    const MOST_RENEWALS_PER_LEASE: f64 = 12.0;

    // The recording begins just after a check, so that it has the requests of each in their order.
    calls::synchronise(driver, A, now()).await?;
    let (first_exchange, began) = (driver.proxy().capture().exchanges.len(), now());
    let mut rounds = Vec::new();
    for _ in 0..PINGS {
        let first_of_round = driver.proxy().capture().exchanges.len();
        calls::synchronise(driver, A, now()).await?;
        rounds.push(calls::requests_since(driver, first_of_round));
    }

    // A request is a poll if it was sent `often` times: for nearly every ping, and clearly more
    // often than a renewal could have been in this time.
    let renewals = MOST_RENEWALS_PER_LEASE * (now() - began).div_duration_f64(driver.lock.lease);
    let often = (renewals as usize + 2).max(PINGS - 1);
    let requests = calls::requests_since(driver, first_exchange).into_iter();
    let polls = requests.filter(|request| request.occurrence == often);
    let mut polls = Vec::from_iter(polls.map(|request| request.signature));

    // A renewal may send some of the same requests, so the order comes from the quietest round.
    let position = |round: &[RequestId], poll: &str| round.iter().position(|r| r.signature == poll);
    rounds.retain(|round| polls.iter().all(|poll| position(round, poll).is_some()));
    if let Some(quietest) = rounds.iter().min_by_key(|round| round.len()) {
        polls.sort_by_key(|poll| position(quietest, poll));
    }
    Ok(polls)
}

/// Whether a request from the index `first_exchange` on contains the long lease, in seconds or
/// milliseconds.
fn names_long_lease(driver: &ClientCase, first_exchange: usize) -> bool {
    let long = driver.lock.ttl.unwrap_or_default() * LONG_LEASE;
    let numbers = [long.as_secs().to_string(), long.as_millis().to_string()];
    let is_lease = |word: &str| numbers.contains(&word.trim_end_matches(['m', 's']).into());
    let is_separator = |c: char| !c.is_ascii_alphanumeric();
    let capture = driver.proxy().capture();
    let exchanges = capture.exchanges.iter().skip(first_exchange);
    let mut requests = exchanges.filter_map(|exchange| exchange.request.as_ref());
    requests.any(|request| request.text.split(is_separator).any(is_lease))
}

/// Whether client A renews its lease, either on request or automatically before it expires.
async fn renews(driver: &mut ClientCase) -> Result<bool, Stop> {
    if driver.lock.facts.self_renewing {
        return Ok(true);
    }
    let answer = request_renewal(driver).await?;
    driver.lock.takes_renew_requests = match &answer {
        Answer::Fail(why) => Refusal::NotHeld.is(why),
        _ => true,
    };
    if let Answer::Renewed { .. } = answer {
        return Ok(true);
    }

    // The worker did not renew on request, so watch for one lease whether it renews by itself.
    let is_decided = |driver: &ClientCase| driver.recorder.grants.renewals > 0 || !driver.holds(A);
    driver
        .observe(now() + driver.lock.lease, is_decided)
        .await?;
    Ok(driver.recorder.grants.renewals > 0)
}

/// Finds out how the client reports a held lock, and how long that takes.
async fn measure_refusal(driver: &mut ClientCase, times: &mut Times) -> Result<(), Stop> {
    driver.name = format!("{}-held", driver.recorder.prefix).into();
    let key = driver.name.clone();
    take(driver, B).await.map_err(Stop::Missing)?;
    times.cold = times.cold.min(last_duration(driver, B));

    // Each refusal is stored with its duration, and with whether it was reported as an error.
    let patience = driver.lock.lease.min(BLOCKS_AFTER) + 4 * driver.lock.latency;
    let mut refusals: Vec<(Duration, bool)> = Vec::new();
    // A slow refusal is measured once, because B's lease may not last for two.
    while refusals.len() < 2 && refusals.iter().all(|(took, _)| *took < patience / 4) {
        let call = calls::start_acquire(driver, A, &key, Terms::USUAL, Duration::ZERO)?;
        let has_returned = |driver: &ClientCase| driver.recorder.calls.answer(call).is_some();
        driver.observe(now() + patience, has_returned).await?;
        match driver.recorder.calls.answer(call).cloned() {
            // The client blocks instead of being refused, or it was granted the held lock.
            None | Some(Answer::Granted(_)) => break,
            Some(answer) => {
                let is_error = Outcome::Returned(answer).is_error();
                refusals.push((last_duration(driver, A), is_error));
            }
        }
    }

    driver.lock.refusal = refusals.iter().map(|(took, _)| *took).min();
    driver.lock.refuses_with_error = refusals.last().is_some_and(|(_, is_error)| *is_error);
    cleanup::release_all(driver, Some(key)).await.map(drop)
}
