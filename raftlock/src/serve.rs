//! Starting and stopping a node.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::serve::ListenerExt;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::args::ServeArgs;
use crate::backup::{self, Backup};
use crate::config::Config;
use crate::host::{self, sleep, timeout};
use crate::http::{self, App};
use crate::raft::{Identity, Node, NodeError, NodeSetup, PeerBook, ReplicaStatus};
use crate::transport::{self, Live, MutualTls, Tcp, TlsListener, Transport};
use crate::wal::{Dir, Flusher, RealDir, Record, Wal, WalError, WalOptions};
use crate::{buckets, format, mover};

/// Why a node failed to start or had to stop.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// The address cannot be bound.
    #[error("cannot listen on {addr}: {source}; choose another --listen")]
    Listen {
        /// The address.
        addr: SocketAddr,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// The data directory is not usable.
    #[error("cannot use data directory {path}: {source}")]
    Data {
        /// The directory.
        path: String,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// The log is not usable.
    #[error(transparent)]
    Wal(#[from] WalError),
    /// The groups cannot run.
    #[error(transparent)]
    Node(#[from] NodeError),
    /// The configuration is invalid.
    #[error("configuration: {0}")]
    Config(String),
    /// The node cannot continue.
    #[error("this node cannot continue: {0}")]
    Failed(String),
}

/// How long clients get to read their last responses when a node stops.
const FAREWELL: Duration = Duration::from_secs(1);

/// How often the peers' flush counts are saved.
const WRITE_DOWN: Duration = Duration::from_secs(10);

/// A running node. Dropping it stops the node.
pub struct Handle {
    addr: SocketAddr,
    app: Arc<App>,
    failure: watch::Receiver<Option<String>>,
    answering: JoinSet<()>,
    tending: JoinSet<()>,
    book: Arc<PeerBook>,
    _ended: DropGuard,
    node: Node,
    freed: CancellationToken,
    certificate: Option<Live<TlsAcceptor>>,
    peers: Option<MutualTls>,
}

impl Handle {
    /// The address that it listens on (with the port that the system chose for port 0).
    pub fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// The groups' states.
    pub fn status(&self) -> Vec<ReplicaStatus> {
        self.node.status()
    }

    /// Waits up to `limit` until every group has a leader and the bucket map is known. Returns
    /// false on a timeout.
    pub async fn wait_ready(&self, limit: Duration) -> bool {
        let ready = async {
            while !self.node.wait_ready(limit).await || self.app.map().is_err() {
                sleep(Duration::from_millis(5)).await;
            }
        };
        timeout(limit, ready).await.is_ok()
    }

    /// Applies the tokens, namespaces, limits and certificates of a new configuration. An invalid
    /// configuration changes nothing.
    pub fn reload(&self, config: &Config) -> Result<(), ServeError> {
        let wrong = |error: std::io::Error| ServeError::Config(error.to_string());
        config.check().map_err(ServeError::Config)?;
        self.app
            .config
            .check_reload(config)
            .map_err(ServeError::Config)?;
        if self.app.would_open(config) {
            return Err(ServeError::Config(
                "the new configuration removes all tokens, which would give everyone full access; \
                 keep one, or set trust_network = true"
                    .to_owned(),
            ));
        }
        let acceptor = config.tls.as_ref().map(transport::acceptor).transpose();
        let acceptor = acceptor.map_err(wrong)?;
        if let (Some(peers), Some(files)) = (&self.peers, &config.peer_tls) {
            peers.reload(files).map_err(wrong)?;
        }
        if let (Some(live), Some(acceptor)) = (&self.certificate, acceptor) {
            live.set(acceptor);
        }
        self.app.reload(config);
        tracing::info!("tokens, namespaces, limits and certificates were read anew");
        Ok(())
    }

    /// Shuts down gracefully. It transfers leadership, responds to pending requests, stops
    /// accepting connections, and ends the tasks and then the log. Nothing uses the data directory
    /// afterwards.
    pub async fn stop(self) {
        let freed = self.freed.clone();
        self.end_tasks().await;
        // Aborted tasks and the log's thread release the directory a moment later.
        let waited = timeout(Duration::from_secs(5), freed.cancelled()).await;
        if waited.is_err() {
            tracing::warn!("the data directory is still in use");
        }
    }

    async fn end_tasks(mut self) {
        self.tending.shutdown().await;
        self.node.stop().await;
        note(self.book.write_down());
        self.app.stopped();
        let _ = timeout(FAREWELL, self.answering.join_next()).await;
        self.answering.shutdown().await;
        let _ = timeout(2 * FAREWELL, self.app.tasks.wait()).await;
    }

    /// Resolves when the node cannot continue, for example because its disk failed.
    pub async fn failed(&mut self) -> ServeError {
        let failure = self.failure.wait_for(Option::is_some).await;
        let why = failure
            .ok()
            .and_then(|why| why.clone())
            .unwrap_or_else(|| "the log stopped".to_owned());
        ServeError::Failed(why)
    }
}

/// Starts a node, which recovers its log, connects to its peers and serves its API. Returns once it
/// accepts connections. A single-node cluster also has a leader by then.
pub async fn serve(config: Config) -> Result<Handle, ServeError> {
    config.check().map_err(ServeError::Config)?;
    let (failing, failure) = watch::channel(None);
    let disk = Disk::open(&config, failing.clone())?;
    let listen = config.listen;
    let listen_error = |source| ServeError::Listen {
        addr: listen,
        source,
    };
    let listener = TcpListener::bind(listen).await.map_err(listen_error)?;
    let addr = listener.local_addr().map_err(listen_error)?;
    let book = Arc::new(book(&config, addr, &disk, failing.clone())?);
    let certificates = |error: std::io::Error| ServeError::Config(error.to_string());
    let peers = config.peer_tls.as_ref().map(MutualTls::open).transpose();
    let peers = peers.map_err(certificates)?;
    let transport: Arc<dyn Transport> = match &peers {
        Some(mutual) => Arc::new(mutual.clone()),
        None => Arc::new(Tcp),
    };
    let setup = NodeSetup {
        peers: config.peers.clone(),
        // The extra group stores the bucket map.
        groups: config.groups + 1,
        heartbeat: config.heartbeat,
        snapshot_bytes: config.snapshot_bytes,
        keep_entries: 200,
        dir: disk.dir,
        flusher: disk.flusher,
        records: disk.records,
        beginning: disk.beginning.map(|(backup, _)| backup),
        book: Arc::clone(&book),
        transport,
    };
    let node = Node::start(setup, failing).await?;
    let acceptor = config.tls.as_ref().map(transport::acceptor).transpose();
    let certificate = acceptor.map_err(certificates)?.map(Live::new);
    let app = App::new(config, &node, Arc::clone(&book));
    let mut tending = JoinSet::new();
    tending.spawn(http::keep_map(Arc::clone(&app)));
    tending.spawn(mover::run(Arc::clone(&app)));
    tending.spawn(write_down(Arc::clone(&book)));
    let answering = answer_all(listener, certificate.clone(), &app).map_err(listen_error)?;
    let handle = Handle {
        addr,
        _ended: app.stopping.clone().drop_guard(),
        app,
        failure,
        answering,
        tending,
        book,
        node,
        freed: disk.freed,
        certificate,
        peers,
    };
    if handle.book.is_lone() && !handle.wait_ready(Duration::from_secs(10)).await {
        tracing::warn!("not leading yet");
    }
    tracing::info!(%addr, "serving");
    Ok(handle)
}

/// The contents of the data directory, and the thread that writes to it.
struct Disk {
    dir: Arc<dyn Dir>,
    /// The backup that the node was restored from, if any, and its checksum.
    beginning: Option<(Backup, u32)>,
    records: Vec<Record>,
    flusher: Flusher,
    freed: CancellationToken,
}

impl Disk {
    fn open(config: &Config, failing: Failing) -> Result<Self, ServeError> {
        let data = data_error(config);
        let dir = RealDir::open(&config.data).map_err(&data)?;
        let (freed, dir): (_, Arc<dyn Dir>) = (dir.freed(), Arc::new(dir));
        format::of_directory(&*dir).map_err(&data)?;
        let beginning = backup::beginning(&*dir).map_err(&data)?;
        if let Some((backup, _)) = &beginning {
            backup.check_groups(config.groups).map_err(&data)?;
        }
        buckets::check_groups(&*dir, config.groups).map_err(&data)?;
        check_log(&*dir).map_err(&data)?;
        let options = WalOptions {
            sync: config.sync,
            ..WalOptions::default()
        };
        let (wal, records) = Wal::open(Arc::clone(&dir), options)?;
        let (flusher, _) = Flusher::start(wal, move |error| {
            tracing::error!(%error, "the disk failed; this node stops");
            let _ = failing.send_replace(Some(error.to_string()));
        })
        .map_err(&data)?;
        Ok(Disk {
            dir,
            beginning,
            records,
            flusher,
            freed,
        })
    }
}

type Failing = watch::Sender<Option<String>>;

fn data_error(config: &Config) -> impl Fn(std::io::Error) -> ServeError {
    let path = config.data.display().to_string();
    move |source| ServeError::Data {
        path: path.clone(),
        source,
    }
}

/// Opens this node's record of its peers, with the identity that it presents to them.
fn book(
    config: &Config,
    addr: SocketAddr,
    disk: &Disk,
    failing: Failing,
) -> Result<PeerBook, ServeError> {
    let url = match (&*config.client_url, &config.tls) {
        ("", Some(_)) => format!("https://{addr}"),
        ("", None) => format!("http://{addr}"),
        (url, _) => url.to_owned(),
    };
    let cluster = match &disk.beginning {
        Some((_, crc)) => format!("{} from {crc:08x}", config.cluster),
        None => config.cluster.clone(),
    };
    // Replicas with different group counts would confuse one group with another.
    let cluster = format!("{cluster} of {} groups", config.groups);
    let identity = Identity {
        id: config.id,
        peers: config.peers.clone(),
        join: config.join,
        cluster,
        client_url: url,
    };
    PeerBook::open(
        identity,
        Arc::clone(&disk.dir),
        disk.flusher.stats(),
        failing,
    )
    .map_err(data_error(config))
}

/// Starts serving clients.
fn answer_all(
    listener: TcpListener,
    certificate: Option<Live<TlsAcceptor>>,
    app: &Arc<App>,
) -> std::io::Result<JoinSet<()>> {
    let (mut answering, app) = (JoinSet::new(), Arc::clone(app));
    match certificate {
        Some(live) => {
            let listener = TlsListener::new(listener, move || live.get())?;
            answering.spawn(http::serve_clients(listener, app))
        }
        // Responses are small. With Nagle's algorithm, each would wait for the previous one's ACK,
        // and a lock handoff would take 40 ms.
        None => {
            let listener = listener.tap_io(|socket| drop(socket.set_nodelay(true)));
            answering.spawn(http::serve_clients(listener, app))
        }
    };
    Ok(answering)
}

async fn write_down(book: Arc<PeerBook>) {
    loop {
        sleep(WRITE_DOWN).await;
        let book = Arc::clone(&book);
        if let Ok(done) = tokio::task::spawn_blocking(move || book.write_down()).await {
            note(done);
        }
    }
}

fn note(written: std::io::Result<()>) {
    if let Err(error) = written {
        tracing::warn!(%error, "cannot save the peers' progress to disk");
    }
}

/// Checks that a previously used directory still has its log. Without it, the node would start from
/// scratch and reissue old tokens.
fn check_log(dir: &dyn Dir) -> std::io::Result<()> {
    let names = dir.list()?;
    let has = |fits: fn(&str) -> bool| names.iter().any(|name| fits(name));
    match has(|name| name == "peers.json") && !has(|name| name.starts_with("log-")) {
        true => Err(std::io::Error::other(
            "its log is missing, so the replica cannot recover its state; use a new directory, or \
             restore a backup",
        )),
        false => Ok(()),
    }
}

/// Serves until SIGINT or SIGTERM, or until the disk fails. SIGHUP reloads the configuration.
///
/// It creates its own runtime, so it must not be called from within one.
pub fn run_until_signal(args: ServeArgs) -> Result<(), ServeError> {
    let ran = host::run(args.threads.map_or(1, usize::from), until_signal(args));
    ran.map_err(|error| ServeError::Failed(error.to_string()))?
}

async fn until_signal(args: ServeArgs) -> Result<(), ServeError> {
    let read = || Config::try_from(args.clone()).map_err(ServeError::Config);
    let signals = |source| ServeError::Config(format!("cannot listen for signals: {source}"));
    let mut hangup = signal(SignalKind::hangup()).map_err(signals)?;
    let mut term = signal(SignalKind::terminate()).map_err(signals)?;
    let mut handle = serve(read()?).await?;
    println!("listening on {}", handle.addr());
    loop {
        tokio::select! {
            error = handle.failed() => return Err(error),
            _ = tokio::signal::ctrl_c() => break,
            _ = term.recv() => break,
            _ = hangup.recv() => {
                if let Err(error) = read().and_then(|config| handle.reload(&config)) {
                    tracing::error!(%error, "the configuration was not reloaded");
                }
            }
        }
    }
    tracing::info!("stopping: handing leaderships over");
    handle.stop().await;
    tracing::info!("stopped");
    Ok(())
}
