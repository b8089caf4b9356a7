//! The recipes from which Fencepost builds its Docker images. A recipe names a Debian release and
//! the packages to install on it, such as `etcd-server` for etcd.

/// Describes how to build a service's image. To add a service, add a line to `RECIPES`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Recipe<'a> {
    pub name: &'a str,
    /// The service's release if there are recipes for several, and otherwise empty.
    pub release: &'a str,
    /// The Debian release on which the image is built.
    pub base: &'a str,
    pub packages: &'a [&'a str],
    /// The programs that the image provides. They are used for hints if one is missing from PATH.
    pub programs: &'a [&'a str],
}

const fn recipe(
    name: &'static str,
    release: &'static str,
    base: &'static str,
    packages: &'static [&'static str],
    programs: &'static [&'static str],
) -> Recipe<'static> {
    Recipe {
        name,
        release,
        base,
        packages,
        programs,
    }
}

const REDIS: &[&str] = &["redis-server", "redis-sentinel", "redis-cli"];

/// Every image that `fencepost images build` makes.
#[rustfmt::skip]
pub const RECIPES: &[Recipe<'static>] = &[
    recipe("redis", "8.0", "trixie", &["redis-server", "redis-sentinel"], REDIS),
    recipe("redis-7.0", "7.0", "bookworm", &["redis-server", "redis-sentinel"], REDIS),
    recipe("etcd", "3.5", "trixie", &["etcd-server"], &["etcd"]),
    recipe("etcd-3.4", "3.4", "bookworm", &["etcd-server"], &["etcd"]),
    recipe("zookeeper", "3.9", "trixie", &["zookeeper", "default-jre-headless"], &["java"]),
    recipe("zookeeper-3.8", "3.8", "bookworm", &["zookeeper", "default-jre-headless"], &["java"]),
    recipe("postgres", "", "trixie", &["postgresql"], &["postgres", "initdb"]),
    recipe("raftlock", "", "trixie", &[], &[]),
];

/// The base of the agents' image: the tools that faults need, and Python for the workers of
/// built-in systems.
pub const AGENT: Recipe<'static> = recipe(
    "agent",
    "",
    "trixie",
    &["nftables", "iptables", "python3"],
    &[],
);

impl Recipe<'_> {
    /// The image's name. Its tag is a hash of the recipe, so a cached image is never stale.
    #[must_use]
    pub fn tag(&self) -> String {
        let text = format!("{}\n{}\n{}", self.base, self.packages.join(" "), SCRIPT);
        let hash = fnv(text.as_bytes());
        format!("fencepost/{}:{:012x}", self.name, hash & 0xffff_ffff_ffff)
    }
}

#[must_use]
pub fn recipe_of(name: &str) -> Option<&'static Recipe<'static>> {
    RECIPES.iter().find(|r| r.name == name)
}

/// Finds the recipe for another release of the service that the recipe `name` builds.
#[must_use]
pub fn recipe_in(name: &str, release: &str) -> Option<&'static Recipe<'static>> {
    let service = |r: &Recipe<'static>| r.name.trim_end_matches(r.release).trim_end_matches('-');
    let wanted = service(recipe_of(name)?);
    RECIPES
        .iter()
        .find(|r| service(r) == wanted && r.release == release)
}

/// The Debian package that provides a program.
#[must_use]
pub fn package_of(program: &str) -> Option<&'static str> {
    let recipe = RECIPES.iter().find(|r| r.programs.contains(&program))?;
    recipe.packages.first().copied()
}

/// The script that installs packages in the base image. Its arguments are the packages.
pub(in crate::host) const SCRIPT: &str = r#"
export DEBIAN_FRONTEND=noninteractive
printf '#!/bin/sh\nexit 101\n' > /usr/sbin/policy-rc.d
chmod 755 /usr/sbin/policy-rc.d
if [ $# -gt 0 ]; then
  apt-get update -q
  mkdir -p /usr/share/man/man1
  apt-get install -y -q --no-install-recommends "$@"
  apt-get clean
  rm -rf /var/lib/apt/lists/*
  for tool in /usr/lib/postgresql/*/bin/*; do
    [ ! -x "$tool" ] || ln -sf "$tool" /usr/local/bin/
  done
  dpkg-query -W -f 'fencepost-version: ${Package} ${Version}\n' "$@"
fi
"#;

/// The FNV-1a hash, which gives the same short id for a text on every machine.
pub fn fnv(text: &[u8]) -> u64 {
    text.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn tags_follow_the_recipe() {
        let redis = recipe_of("redis").unwrap();
        let other = Recipe {
            base: "bookworm",
            ..*redis
        };
        assert_eq!(redis.tag(), redis.tag());
        assert_ne!(redis.tag(), other.tag());
        assert!(redis.tag().starts_with("fencepost/redis:"));
    }

    #[test]
    fn programs_lead_to_packages() {
        assert_eq!(package_of("redis-server"), Some("redis-server"));
        assert_eq!(package_of("nothing"), None);
    }
}
