//! The command-line arguments of `raftlock serve`, and their conversion to a node's configuration.
//! Other programs can include them in their own clap parser, as `fencepost node raftlock` does.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use crate::Config;
use crate::config::ConfigFile;

/// Arguments of `raftlock serve`. Each overrides the same key in the configuration file.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct ServeArgs {
    /// A TOML configuration file; namespaces, bearer tokens, certificates and some limits can only
    /// be set there
    #[arg(long)]
    pub config: Option<PathBuf>,
    /// The address for clients, such as 127.0.0.1:7400 or localhost:7400; a host name resolves to
    /// its first IPv4 address, if it has one
    #[arg(long, value_name = "HOST:PORT", value_parser = crate::config::resolve)]
    pub listen: Option<SocketAddr>,
    /// The directory for this node's data
    #[arg(long)]
    pub data: Option<PathBuf>,
    /// This node's id, starting at 1 [default: 1]
    #[arg(long)]
    pub id: Option<u64>,
    /// The peer addresses of all replicas, including this one: 1=HOST:PORT,2=HOST:PORT,3=HOST:PORT
    #[arg(long, value_delimiter = ',', value_parser = parse_peer)]
    pub peers: Vec<(u64, String)>,
    /// If the data directory is new, wait to be added to a running cluster by `raftlock member
    /// add` instead of forming one; --peers then only needs to list this replica
    #[arg(long)]
    pub join: bool,
    /// The cluster's name; replicas with a different name are rejected [default: raftlock]
    #[arg(long)]
    pub cluster: Option<String>,
    /// The base URL at which clients reach this node [default: http://LISTEN, or https://LISTEN
    /// with TLS]
    #[arg(long)]
    pub client_url: Option<String>,
    /// The heartbeat interval between replicas, in ms; an election starts after 8 to 10 missed
    /// heartbeats [default: 80]
    #[arg(long)]
    pub heartbeat_ms: Option<u64>,
    /// Take a snapshot when a group's log has grown by this many KiB; the disk needs room for that
    /// much log [default: 32768]
    #[arg(long)]
    pub snapshot_kb: Option<u32>,
    /// How many Raft groups the lock names are spread over [default: 1]
    #[arg(long)]
    pub groups: Option<u32>,
    /// How many threads serve requests; one gives the lowest latency, and more help with several
    /// busy groups or heavy TLS traffic [default: 1]
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..))]
    pub threads: Option<u8>,
    /// The shortest session TTL to grant, in ms [default: 5000]
    #[arg(long)]
    pub min_ttl_ms: Option<u64>,
    /// The longest session TTL to grant, in ms [default: 60000]
    #[arg(long)]
    pub max_ttl_ms: Option<u64>,
    /// How long to withhold a lock after its holder fails, in ms [default: 0]
    #[arg(long)]
    pub lock_delay_ms: Option<u64>,
    /// The maximum number of waiters for one lock [default: 500]
    #[arg(long)]
    pub max_waiters: Option<u32>,
    /// Allow a non-loopback address without authentication; anyone who can reach the ports has
    /// full access
    #[arg(long)]
    pub trust_network: bool,
    /// Respond before the log is synced to disk; a power failure can then lose grants
    #[arg(long)]
    pub unsafe_no_fsync: bool,
}

/// The default minimum TTL. With a shorter one, a brief client pause would lose the lock, and
/// keepalives would make up most of the load.
const MIN_TTL: Duration = Duration::from_secs(5);

/// Parses a replica's id and peer address, written `ID=HOST:PORT`.
pub fn parse_peer(text: &str) -> Result<(u64, String), String> {
    let (id, addr) = text.split_once('=').ok_or("write it as ID=HOST:PORT")?;
    let id = id
        .parse()
        .map_err(|_| format!("{id:?} is not a replica number"))?;
    if !addr.contains(':') {
        return Err(format!("{addr:?} has no port"));
    }
    Ok((id, addr.to_owned()))
}

impl TryFrom<ServeArgs> for Config {
    type Error = String;

    /// Flags override the file, which overrides the defaults.
    fn try_from(args: ServeArgs) -> Result<Self, String> {
        let file = match &args.config {
            Some(path) => ConfigFile::read(path)?,
            None => ConfigFile::default(),
        };
        let listen = args.listen.or(file.listen);
        let listen =
            listen.ok_or("no listen address is set; pass one, such as --listen 127.0.0.1:7400")?;
        let data = args.data.or(file.data);
        let data = data.ok_or("no data directory is set; pass --data DIR")?;
        let mut peers = args.peers;
        if peers.is_empty() {
            let one = |(id, addr): (&String, &String)| parse_peer(&format!("{id}={addr}"));
            peers = file.peers.iter().map(one).collect::<Result<_, _>>()?;
        }
        let mut named = BTreeSet::new();
        if let Some((id, _)) = peers.iter().find(|(id, _)| !named.insert(*id)) {
            return Err(format!("--peers names replica {id} twice"));
        }
        let plain = Config::single(listen, data);
        let ms = |flag: Option<u64>, said: Option<u64>, own| {
            flag.or(said).map_or(own, Duration::from_millis)
        };
        let min_ttl = ms(args.min_ttl_ms, file.min_ttl_ms, MIN_TTL);
        let max_ttl = ms(args.max_ttl_ms, file.max_ttl_ms, plain.max_ttl);
        let default_ttl = plain.default_ttl.min(max_ttl).max(min_ttl);
        let heartbeat = ms(args.heartbeat_ms, file.heartbeat_ms, plain.heartbeat);
        Ok(Config {
            id: args.id.or(file.id).unwrap_or(plain.id),
            peers: peers.into_iter().collect(),
            join: args.join || file.join,
            cluster: args.cluster.or(file.cluster).unwrap_or(plain.cluster),
            client_url: args.client_url.or(file.client_url).unwrap_or_default(),
            heartbeat: heartbeat.max(Duration::from_millis(10)),
            snapshot_bytes: (args.snapshot_kb.or(file.snapshot_kb))
                .map_or(plain.snapshot_bytes, |kb| kb as usize * 1024),
            groups: args.groups.or(file.groups).unwrap_or(plain.groups),
            min_ttl,
            max_ttl,
            default_ttl: ms(None, file.default_ttl_ms, default_ttl),
            lock_delay: ms(args.lock_delay_ms, file.lock_delay_ms, plain.lock_delay),
            max_waiters: args
                .max_waiters
                .or(file.max_waiters)
                .unwrap_or(plain.max_waiters),
            max_sessions: file.max_sessions.unwrap_or(plain.max_sessions),
            slow_reader: ms(None, file.slow_reader_ms, plain.slow_reader),
            request_timeout: ms(None, file.request_timeout_ms, plain.request_timeout),
            max_connections: file.max_connections.unwrap_or(plain.max_connections),
            sync: !args.unsafe_no_fsync,
            namespaces: file.namespaces,
            admin_tokens: file.admin_tokens,
            tls: file.tls,
            peer_tls: file.peer_tls,
            trust_network: args.trust_network || file.trust_network,
            listen: plain.listen,
            data: plain.data,
            ..Config::single(listen, PathBuf::new())
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn from_file(text: &str) -> Result<Config, String> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("node.toml");
        std::fs::write(&path, text).unwrap();
        let config = Some(path);
        Config::try_from(ServeArgs {
            config,
            ..ServeArgs::default()
        })
    }

    #[test]
    fn what_is_wrong_with_a_file_is_said_in_one_line() {
        let why = from_file("id = 1\n  lisen = 3\n").unwrap_err();
        assert!(
            why.contains("node.toml:2:3: unknown field `lisen`"),
            "{why}"
        );
        assert_eq!(why.lines().count(), 1, "{why}");
    }

    #[test]
    fn sessions_live_for_five_seconds_at_least_unless_it_is_said_otherwise() {
        let place = "listen = \"127.0.0.1:1\"\ndata = \"d\"\n";
        let namespace = "[namespaces.a]\nmin_ttl_ms = 7000\n[namespaces.b]\nmin_ttl_ms = 200\n";
        let granted = |text: &str, namespace: &str| {
            let config = from_file(&format!("{place}{text}")).unwrap();
            config.limits(namespace).unwrap().grant_ttl(Some(1))
        };
        assert_eq!(granted("", "a"), 5_000);
        assert_eq!(granted("min_ttl_ms = 300\n", "a"), 300);
        assert_eq!(
            (granted(namespace, "a"), granted(namespace, "b")),
            (7_000, 200)
        );
    }

    #[test]
    fn a_host_to_listen_on_may_be_named() {
        use clap::Parser;
        #[derive(Debug, Parser)]
        struct Program {
            #[command(flatten)]
            serve: ServeArgs,
        }
        let listen = |text: &str| Program::try_parse_from(["raftlock", "--listen", text]);
        let local = "127.0.0.1:7400".parse().unwrap();
        assert_eq!(listen("localhost:7400").unwrap().serve.listen, Some(local));
        for text in ["localhost", "localhost:", "localhost:70000", "7400"] {
            let why = listen(text).unwrap_err().to_string();
            assert!(why.contains("write HOST:PORT"), "{why}");
        }
        let why = listen("no-such-host.invalid:7400").unwrap_err();
        assert!(why.to_string().contains("the host is not known"), "{why}");
        let config = from_file("listen = \"localhost:7400\"\ndata = \"d\"\n").unwrap();
        assert_eq!(config.listen, local);
        let why = from_file("listen = \"localhost\"\ndata = \"d\"\n").unwrap_err();
        assert!(
            why.contains("node.toml:1:10: listen \"localhost\": the address has no port"),
            "{why}"
        );
    }

    #[test]
    fn a_replica_is_named_once() {
        let peers = ["1=a:1", "2=b:1", "2=c:1"].map(|peer| parse_peer(peer).unwrap());
        let args = ServeArgs {
            listen: Some("127.0.0.1:1".parse().unwrap()),
            data: Some(PathBuf::from("d")),
            peers: peers.into(),
            ..ServeArgs::default()
        };
        let why = Config::try_from(args).unwrap_err();
        assert!(why.contains("names replica 2 twice"), "{why}");
    }

    #[test]
    fn flags_go_before_the_file_and_the_file_before_defaults() {
        let dir = tempfile::tempdir().unwrap();
        let (path, token) = (dir.path().join("node.toml"), dir.path().join("token"));
        std::fs::write(&token, "0123456789abcdef\n").unwrap();
        let text = format!(
            "listen = \"127.0.0.1:7400\"\ndata = \"/var/lib/raftlock\"\nid = 2\ngroups = 4\n\
             [peers]\n1 = \"a:1\"\n2 = \"b:1\"\n3 = \"c:1\"\n\
             [namespaces.orders]\nsafety = \"correctness\"\nfenced_resource = \"table orders\"\n\
             check = \"fence <= $1\"\nops_per_s = 100\ntoken_files = [{token:?}]\n"
        );
        std::fs::write(&path, text).unwrap();
        let args = ServeArgs {
            config: Some(path.clone()),
            groups: Some(8),
            ..ServeArgs::default()
        };
        let config = Config::try_from(args).unwrap();
        assert_eq!((config.id, config.groups, config.peers.len()), (2, 8, 3));
        assert_eq!(config.max_waiters, 500);
        assert_eq!(config.namespaces["orders"].tokens, ["0123456789abcdef"]);
        assert_eq!(config.limits("orders").unwrap().ops_per_s, Some(100));
        std::fs::write(&path, "lisen = 3\n").unwrap();
        let misspelt = Config::try_from(ServeArgs {
            config: Some(path),
            ..ServeArgs::default()
        });
        assert!(misspelt.unwrap_err().contains("lisen"));
        assert!(
            Config::try_from(ServeArgs::default())
                .unwrap_err()
                .contains("--listen")
        );
    }
}
