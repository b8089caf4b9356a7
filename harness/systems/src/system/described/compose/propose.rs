//! Works out the system file that `fencepost init` writes for a Compose project, with what it has
//! concluded and what it cannot know.

use std::collections::BTreeSet;

use humantime_serde::re::humantime::format_duration;

use super::config::Config;
use super::recognize::{Role, Server};
use super::select::Selection;
use super::survey::{self, LockService, Settings, usual_name};
use super::translate;

#[derive(Debug)]
pub struct Proposal {
    /// The built-in system that fits the servers.
    pub like: &'static str,
    /// The lines of the system file, apart from `compose_file` and `like`.
    pub keys: String,
    /// Sentences for the user.
    pub conclusions: Vec<String>,
    pub questions: Vec<String>,
}

impl Proposal {
    pub(super) fn of(config: &Config, like: Option<&str>) -> Option<Proposal> {
        let all = survey::servers(config);
        let mut others = survey::lock_services(&all);
        let is_wanted =
            |service: &LockService| like.is_none_or(|like| usual_name(like) == service.like);
        let chosen = others.remove(others.iter().position(is_wanted)?);
        let servers = chosen.names();
        others.retain(|other| other.names().iter().all(|name| !servers.contains(name)));

        let needed = config.with_dependencies(&servers);
        let companions = Vec::from_iter(
            needed
                .iter()
                .filter(|name| !servers.contains(name))
                .cloned(),
        );
        let settings = Settings::of(&chosen.servers);
        let mut proposal = Proposal {
            like: chosen.like,
            keys: format!(
                "\n# The lock servers, which get the faults.\nservices = {}\n\n# The other services that run.\ncompanions = {}\n",
                list(config, &servers),
                list(config, &companions)
            ),
            conclusions: Vec::new(),
            questions: Vec::new(),
        };
        proposal.add_servers(&chosen, &settings);
        proposal.add_settings(&chosen, &settings);
        if !companions.is_empty() {
            proposal
                .conclusions
                .push(format!("They depend on {}.", companions.join(", ")));
        }
        let left_out = Vec::from_iter(
            config
                .services
                .keys()
                .filter(|name| !needed.contains(*name))
                .cloned(),
        );
        if !left_out.is_empty() {
            proposal.conclusions.push(format!(
                "These services are left out: {}.",
                left_out.join(", ")
            ));
        }

        proposal.ask(&chosen, &others);
        proposal.questions.extend(config.about_unset());
        let selection = Selection {
            servers: &servers,
            companions: Some(&companions),
            like: chosen.like,
            sentinels: None,
        };
        if let Err(why) = translate::project(config, &selection) {
            proposal
                .questions
                .push(format!("The project cannot run yet: {why}."));
        }
        Some(proposal)
    }

    /// Describes each server, and states the ports if they are not the usual ones.
    fn add_servers(&mut self, chosen: &LockService, settings: &Settings) {
        let (mut ports, mut are_usual) = (Vec::new(), true);
        for (server, stated) in chosen.servers.iter().zip(&settings.ports) {
            let usual = server.usual_port();
            let port = stated.unwrap_or(usual);
            are_usual &= port == usual;
            ports.push(port);
            let (name, product, role) = (&server.name, server.product.name(), server.role.name());
            self.conclusions
                .push(format!("{name}: {product}, {role}, port {port}"));
        }

        if are_usual {
            return;
        }
        if ports.iter().all(|port| *port == ports[0]) {
            self.keys += &format!("\nport = {}\n", ports[0]);
        } else {
            let tables = Vec::from_iter(ports.iter().map(|port| format!("{{ port = {port} }}")));
            self.keys += &format!("\nnodes = [{}]\n", tables.join(", "));
        }
    }

    fn add_settings(&mut self, chosen: &LockService, settings: &Settings) {
        let mut params = settings.params.clone();
        let mut data = chosen
            .servers
            .iter()
            .filter(|server| server.role != Role::Sentinel);
        let aof = &chosen.servers[0].aof;
        if let Some(aof) = aof
            .as_deref()
            .filter(|_| data.all(|server| server.aof == *aof))
        {
            params.insert("aof".into(), aof.into());
        }

        // The system file is meant to be committed, so it gets no secret.
        let mut lines = Vec::new();
        for (name, value) in params {
            if name.ends_with("password") {
                self.conclusions.push(format!(
                    "`{name}` is read from the Compose file at each run."
                ));
            } else {
                lines.push(format!("{name} = {value}"));
            }
        }
        if !lines.is_empty() {
            self.conclusions
                .push(format!("Settings: {}", lines.join(", ")));
            self.keys += &format!("\n[params]\n{}\n", lines.join("\n"));
        }
        if let Some(shortest) = settings.min_ttl.map(format_duration) {
            self.conclusions
                .push(format!("The shortest lease is {shortest}."));
            self.keys += &format!("\n[promises]\nmin_ttl = \"{shortest}\"\n");
        }
    }

    fn ask(&mut self, chosen: &LockService, others: &[LockService]) {
        let named = |is_meant: &dyn Fn(&Server) -> bool| {
            let servers = chosen.servers.iter().filter(|server| is_meant(server));
            Vec::from_iter(servers.map(|server| server.name.as_str())).join(", ")
        };
        for other in others {
            self.questions.push(format!(
                "Do your locks use {} instead? Then change `services`, or start again with `--compose-file FILE --system {}`.",
                other.names().join(", "),
                other.like
            ));
        }
        let doubtful = named(&|server| server.is_doubtful);
        if !doubtful.is_empty() {
            self.questions.push(format!(
                "Are the role, the port and the login of {doubtful} right? A script or an unread file may change them."
            ));
        }
        for question in
            BTreeSet::from_iter(chosen.servers.iter().flat_map(|server| &server.questions))
        {
            let servers = named(&|server| server.questions.contains(question));
            self.questions
                .push(format!("{servers}: this server {question}."));
        }

        let count = |role| {
            chosen
                .servers
                .iter()
                .filter(|server| server.role == role)
                .count()
        };
        if chosen.like == survey::SENTINEL
            && (count(Role::Primary) > 1 || count(Role::Replica) == 0)
        {
            self.questions.push("Which servers are replicas? Sentinel needs one primary, listed first, and at least one replica.".into());
        }

        let sentinels = count(Role::Sentinel);
        let quorums = chosen.servers.iter().filter_map(|server| server.quorum);
        if let Some(quorum) = quorums.min().filter(|quorum| *quorum > sentinels) {
            self.questions.push(format!(
                "Sentinel can never fail over, because its quorum is {quorum} and the number of sentinels is {sentinels}. Add sentinels, or lower the quorum."
            ));
        }
    }
}

/// A TOML list of services. A service stands for all of its replicas.
fn list(config: &Config, names: &[String]) -> toml::Value {
    let own = names
        .iter()
        .filter(|name| config.services[*name].replica_of.is_none());
    Vec::from_iter(own.cloned()).into()
}
