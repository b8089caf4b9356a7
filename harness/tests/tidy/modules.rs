//! Which file of a crate uses which other, read from `use` and from paths; and the circles among
//! them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::{bare, shipped};

type Name = Vec<String>;
type Graph = BTreeMap<Name, BTreeSet<Name>>;

#[derive(Default)]
struct Module {
    /// What `use` brings in, by the name that it has here.
    names: BTreeMap<String, Name>,
    /// Every path that is written here.
    paths: Vec<Name>,
}

/// The modules of one crate that have a file of their own.
pub struct Modules(BTreeMap<Name, Module>);

impl Modules {
    /// Reads the files below a `src` folder, tests left out.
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
            let text = std::fs::read_to_string(file).unwrap_or_default();
            let read = Module::of(&shipped(&bare(&text)));
            let module: &mut Module = all.entry(name).or_default();
            module.names.extend(read.names);
            module.paths.extend(read.paths);
        }
        Modules(all)
    }

    /// The module in which what `path` names is defined, seen from `at`; `None` for other crates.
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
            let brought = self.0.get(&here).and_then(|m| m.names.get(next));
            return match brought.filter(|target| depth < 8 && target.as_slice() != path) {
                Some(target) => self.home(&here, &[target, after].concat(), depth + 1),
                // A word that nothing here explains is another crate or a type.
                None if bare && here == *at => None,
                None => Some(here),
            };
        }
        Some(here)
    }

    fn uses(&self) -> Graph {
        let of = |(name, module): (&_, &Module)| {
            let named = module.names.values().chain(&module.paths);
            let homes = named.filter_map(|path| self.home(name, path, 0));
            homes
                .filter(|home| home != name && self.0.contains_key(home))
                .collect()
        };
        self.0.iter().map(|m| (m.0.clone(), of(m))).collect()
    }

    /// Groups of files each of which uses all others of its group, directly or not.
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

impl Module {
    fn of(text: &str) -> Module {
        let mut module = Module::default();
        // Who may see something is no use of it.
        let mut rest = text.replace("pub(in crate::", "pub(");
        while let Some(at) = find_use(&rest) {
            let end = rest[at..].find(';').map_or(rest.len(), |n| at + n);
            for (path, name) in tree(&rest[at + 4..end]) {
                if name == "*" {
                    module.paths.push(path);
                } else {
                    module.names.insert(name, path);
                }
            }
            rest.replace_range(at..end, "");
        }
        module.paths.extend(written(&rest));
        module
    }
}

fn find_use(text: &str) -> Option<usize> {
    let mut all = text.match_indices("use ").map(|(at, _)| at);
    all.find(|at| {
        text[..*at]
            .chars()
            .next_back()
            .is_none_or(|c| c.is_whitespace())
    })
}

/// `a::{b, c::d as e}` → `a::b` as `b`, `a::c::d` as `e`.
fn tree(text: &str) -> Vec<(Name, String)> {
    let text = text.trim();
    if let Some(open) = text.find('{') {
        let before: Name = words(&text[..open]);
        let inner = text[open + 1..].trim_end().trim_end_matches('}');
        let deep = split(inner).into_iter().flat_map(tree);
        return deep
            .map(|(path, name)| ([before.clone(), path].concat(), name))
            .collect();
    }
    let (path, alias) = text.split_once(" as ").unwrap_or((text, ""));
    let mut path = words(path);
    // `a::{self}` names `a`.
    if path.last().is_some_and(|last| last == "self") {
        path.pop();
        return vec![(path, "self".into())];
    }
    let Some(last) = path.last().cloned() else {
        return Vec::new();
    };
    if last == "*" {
        path.pop();
    }
    vec![(
        path,
        if alias.is_empty() {
            last
        } else {
            alias.trim().into()
        },
    )]
}

/// At the commas that are in no braces.
fn split(text: &str) -> Vec<&str> {
    let (mut depth, mut from, mut parts) = (0, 0, Vec::new());
    for (at, c) in text.char_indices() {
        match c {
            '{' => depth += 1,
            '}' => depth -= 1,
            ',' if depth == 0 => {
                parts.push(&text[from..at]);
                from = at + 1;
            }
            _ => {}
        }
    }
    parts.push(&text[from..]);
    parts.into_iter().filter(|p| !p.trim().is_empty()).collect()
}

fn words(path: &str) -> Name {
    path.split("::")
        .map(|w| w.trim().to_owned())
        .filter(|w| !w.is_empty())
        .collect()
}

/// Paths in code: `super::a::b`, `child::f`.
fn written(text: &str) -> Vec<Name> {
    let part = |c: char| !(c.is_alphanumeric() || c == '_' || c == ':');
    let paths = text
        .split(part)
        .filter(|w| w.contains("::") && !w.starts_with("::"));
    paths.map(words).filter(|p| p.len() > 1).collect()
}

#[test]
fn a_use_names_everything_that_it_brings_in() {
    let all = tree("crate::a::{self, b, c::{D as E, F}, *}");
    let told: Vec<String> = all
        .iter()
        .map(|(p, n)| format!("{}={n}", p.join("/")))
        .collect();
    assert_eq!(
        told,
        [
            "crate/a=self",
            "crate/a/b=b",
            "crate/a/c/D=E",
            "crate/a/c/F=F",
            "crate/a=*"
        ]
    );
}

#[test]
fn circles_are_found_through_what_a_module_passes_on() {
    let modules = |files: &[(&str, &str)]| {
        let read = |(name, text): &(&str, &str)| (words(name), Module::of(text));
        Modules(files.iter().map(read).collect()).circles()
    };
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
    let modules = Modules(
        files
            .map(|(name, text)| (words(name), Module::of(text)))
            .into(),
    );
    assert!(modules.circles().is_empty());
    assert_eq!(modules.folder_cycles(), [["focus", "load"]]);
}
