//! Which programs a system needs on the local host, and how to install them.

use std::path::Path;

use super::System;
use crate::host::spawn::find_program;
use crate::host::{HostKind, NodeSpec, OwnImage, Site};
use crate::images::recipe_of;

pub struct Requirement {
    pub program: String,
    /// What this machine lacks, if anything: the program, or a file that it needs.
    pub missing: Option<String>,
    /// The Debian packages that provide the program, if any do.
    pub packages: Vec<String>,
    /// The installation instructions from the system file.
    pub install: Option<String>,
}

impl Requirement {
    pub fn instructions(&self) -> String {
        match &self.install {
            Some(text) => text.clone(),
            None if self.packages.is_empty() => format!("install {}", self.program),
            None => format!("apt-get install {}", self.packages.join(" ")),
        }
    }
}

/// Lists each distinct server program of a system. Servers that are already running need none.
pub fn requirements(system: &dyn System) -> Vec<Requirement> {
    let mut all: Vec<Requirement> = Vec::new();
    if system.running().is_some() {
        return all;
    }
    let nodes = system.nodes(&Site::planned(HostKind::Local));
    for (index, node) in nodes.into_iter().enumerate() {
        let absent = node.needs.iter().find(|path| !Path::new(path).exists());
        let requirement = Requirement {
            missing: match find_program(&node.program) {
                None => Some(format!("{} is not on PATH", node.program)),
                Some(_) => absent.map(|path| format!("{path} does not exist")),
            },
            packages: packages(&node),
            program: node.program,
            install: system.server_info(index).install,
        };
        if all.iter().all(|known| known.program != requirement.program) {
            all.push(requirement);
        }
    }
    all
}

fn packages(node: &NodeSpec) -> Vec<String> {
    match &node.image {
        Some(OwnImage::Packages { packages, .. }) => packages.clone(),
        _ => recipe_of(&node.recipe)
            .map(|recipe| recipe.packages.iter().map(ToString::to_string).collect())
            .unwrap_or_default(),
    }
}

/// Says which image or program each server runs, or returns `None` if Fencepost starts no server.
/// `image` is the value of `--image`.
pub fn provenance(system: &dyn System, host: HostKind, image: Option<&str>) -> Option<String> {
    let nodes = system.nodes(&Site::planned(host));
    let origin = |node: &NodeSpec| match (host, image, &node.image) {
        (HostKind::Local, ..) => {
            let path = find_program(&node.program).unwrap_or(node.program.clone().into());
            format!("the program {}", path.display())
        }
        (_, Some(name), _) => format!("the image {name}"),
        (_, None, Some(OwnImage::Named(name))) => format!("the image {name}"),
        _ => format!("{} in an image built from Debian", node.program),
    };
    let numbered = Vec::from_iter(nodes.iter().enumerate());
    let groups = numbered
        .chunk_by(|(_, a), (_, b)| origin(a) == origin(b))
        .map(|group| {
            let names = group
                .iter()
                .map(|(index, node)| format!("server {index} ({})", node.name));
            format!(
                "{} from {}",
                Vec::from_iter(names).join(", "),
                origin(group[0].1)
            )
        });
    (system.running().is_none() && !nodes.is_empty()).then(|| Vec::from_iter(groups).join("; "))
}
