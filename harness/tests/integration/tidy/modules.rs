//! Builds the import graph of a crate's files from `use` items and paths, and finds its cycles.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::imports::{Imports, Name};

type Graph = BTreeMap<Name, BTreeSet<Name>>;

/// The modules of one crate that have a file of their own.
pub struct Modules(BTreeMap<Name, Imports>);

impl Modules {
    /// Reads the files below a `src` folder, except tests.
    pub fn read(src: &Path, files: &[PathBuf]) -> Modules {
        let mut all = BTreeMap::new();
        for file in files {
            let Ok(inner) = file.strip_prefix(src) else {
                continue;
            };
            let mut name: Name = inner
                .with_extension("")
                .iter()
                .map(|s| s.to_string_lossy().into_owned())
                .collect();
            if matches!(
                name.last().map(String::as_str),
                Some("mod" | "lib" | "main")
            ) {
                name.pop();
            }
            let text = std::fs::read_to_string(file).unwrap();
            let read = Imports::parse(&text).unwrap_or_else(|e| panic!("{}: {e}", file.display()));
            let module: &mut Imports = all.entry(name).or_default();
            module.names.extend(read.names);
            module.paths.extend(read.paths);
        }
        Modules(all)
    }

    /// The module that defines `path` as it is used in `at`, or `None` for another crate.
    fn home(&self, at: &Name, path: &[String], depth: usize) -> Option<Name> {
        let (first, mut rest) = path.split_first()?;
        let mut here = match first.as_str() {
            "crate" => Name::new(),
            "self" => at.clone(),
            "super" => at[..at.len().checked_sub(1)?].to_vec(),
            _ => {
                rest = path;
                at.clone()
            }
        };
        let bare = rest.len() == path.len();
        while let Some((next, after)) = rest.split_first() {
            if next == "super" {
                here.pop()?;
                rest = after;
                continue;
            }
            let child = [here.clone(), vec![next.clone()]].concat();
            if self.0.contains_key(&child) {
                here = child;
                rest = after;
                continue;
            }
            let brought = self.0.get(&here).and_then(|m| m.imported_as(next));
            return match brought.filter(|target| depth < 8 && target.as_slice() != path) {
                Some(target) => self.home(&here, &[target.as_slice(), after].concat(), depth + 1),
                // A name that does not resolve here is another crate or a type.
                None if bare && here == *at => None,
                None => Some(here),
            };
        }
        Some(here)
    }

    fn uses(&self) -> Graph {
        let of = |(name, module): (&_, &Imports)| {
            let named = module
                .names
                .iter()
                .map(|(_, path)| path)
                .chain(&module.paths);
            let homes = named.filter_map(|path| self.home(name, path, 0));
            homes
                .filter(|home| home != name && self.0.contains_key(home))
                .collect()
        };
        self.0.iter().map(|m| (m.0.clone(), of(m))).collect()
    }

    /// Every pair of a file and a file that it uses, as paths such as `engine::ledger`.
    pub fn edges(&self) -> Vec<(String, String)> {
        let mut edges = Vec::new();
        for (from, used) in self.uses() {
            edges.extend(used.iter().map(|to| (from.join("::"), to.join("::"))));
        }
        edges
    }

    /// Whether any file of the module `from` uses one of `to`.
    pub fn imports(&self, from: &str, to: &str) -> bool {
        let is_in = |name: &Name, path: &str| {
            format!("{}::", name.join("::")).starts_with(&format!("{path}::"))
        };
        let mut uses = self.uses().into_iter();
        uses.any(|(name, used)| is_in(&name, from) && used.iter().any(|name| is_in(name, to)))
    }

    /// The groups of files that all use each other, directly or indirectly.
    pub fn circles(&self) -> Vec<Vec<String>> {
        cycles(&self.uses())
    }

    /// Groups of siblings that use each other, where a folder stands for all the files below it.
    pub fn folder_cycles(&self) -> Vec<Vec<String>> {
        let mut siblings = Graph::new();
        for (from, used) in self.uses() {
            for to in used {
                if let Some(fork) = from.iter().zip(&to).position(|(a, b)| a != b) {
                    let edges = siblings.entry(from[..=fork].to_vec()).or_default();
                    edges.insert(to[..=fork].to_vec());
                }
            }
        }
        cycles(&siblings)
    }
}

/// The strongly connected components that contain a cycle.
fn cycles(graph: &Graph) -> Vec<Vec<String>> {
    let reachable = |from: &Name| {
        let (mut seen, mut next) = (BTreeSet::new(), vec![from.clone()]);
        while let Some(name) = next.pop() {
            for used in graph.get(&name).into_iter().flatten() {
                if seen.insert(used.clone()) {
                    next.push(used.clone());
                }
            }
        }
        seen
    };
    let reached: Graph = graph.keys().map(|n| (n.clone(), reachable(n))).collect();
    let label = |m: &Name| {
        if m.is_empty() {
            "lib".into()
        } else {
            m.join("::")
        }
    };
    let component = |n: &Name| -> Vec<String> {
        let leads_back = |m: &&Name| reached.get(*m).is_some_and(|r| r.contains(n));
        reached[n].iter().filter(leads_back).map(label).collect()
    };
    let all: BTreeSet<_> = reached.keys().map(component).collect();
    all.into_iter().filter(|c| !c.is_empty()).collect()
}

fn modules(files: &[(&str, &str)]) -> Modules {
    let read = |(name, text): &(&str, &str)| {
        let name = name.split_terminator("::").map(String::from).collect();
        (name, Imports::parse(text).unwrap())
    };
    Modules(files.iter().map(read).collect())
}

#[test]
fn circles_are_found_through_what_a_module_passes_on() {
    let modules = |files: &[(&str, &str)]| modules(files).circles();
    let facade = ("", "mod a; mod b; pub use a::A;");
    let clean = [
        facade,
        ("a", "pub struct A;"),
        ("b", "use crate::A; fn f() { std::mem::drop(A) }"),
    ];
    assert!(modules(&clean).is_empty());
    let circle = [facade, ("a", "use super::b::B; pub struct A;"), clean[2]];
    assert_eq!(modules(&circle), [["a", "b"]]);
    let parent = [
        ("", "mod a; fn f() { a::g() } pub struct C;"),
        ("a", "fn g() { super::C }"),
    ];
    assert_eq!(modules(&parent), [["lib", "a"]]);
}

#[test]
fn a_cycle_between_folders_is_found_when_no_file_is_on_one() {
    let files = [
        ("", "mod load; mod focus;"),
        (
            "load",
            "mod run; pub use self::run::Run; fn f() { crate::focus::choose() }",
        ),
        ("load::run", "pub struct Run;"),
        ("focus", "use crate::load::Run;"),
    ];
    let modules = modules(&files);
    assert!(modules.circles().is_empty());
    assert_eq!(modules.folder_cycles(), [["focus", "load"]]);
}
