#![allow(clippy::unwrap_used)]
//! Checks that docs/reference/scenarios.md, up to its first second-level heading, matches the
//! built-in scenarios. With FENCEPOST_FIX=1, the test regenerates that part.

use std::collections::BTreeMap;

use super::{Purpose, builtins, parse};

const INTRO: &str = "\
# Built-in scenarios

```sh
fencepost list scenarios                      # describes every scenario
fencepost list scenarios --system etcd        # only those that use etcd by default
fencepost explain leader-kill > my.toml       # prints one, to read or to edit
fencepost run leader-kill --system zookeeper  # runs one on another service
```

Each [scenario file](scenario.md) has a description, the faults, the expected results and the source that it is based on.
If a name is also that of a fault, such as `packets`, add `--kind scenario` to `explain`. A test generates this index.

| purpose | scenarios |
|---|---|
";

fn table() -> String {
    let mut groups = BTreeMap::<Purpose, Vec<String>>::new();
    for (name, toml) in builtins() {
        let path = format!("scenarios/{name}.toml");
        let group = groups.entry(parse(&path, toml).unwrap().purpose());
        group.or_default().push(format!("[{name}](../../{path})"));
    }
    let rows = groups
        .iter()
        .map(|(purpose, links)| format!("| {} | {} |\n", purpose.heading(), links.join(", ")));
    INTRO.to_owned() + &rows.collect::<String>()
}

#[test]
fn the_page_of_scenarios_is_true() {
    let path =
        std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/scenarios.md");
    let found = std::fs::read_to_string(&path).unwrap_or_default();
    let rest = found.find("\n## ").map_or("", |at| &found[at..]);
    let wanted = table() + rest;
    if std::env::var_os("FENCEPOST_FIX").is_some() {
        std::fs::write(&path, &wanted).unwrap();
    }
    let found = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        found == wanted,
        "docs/reference/scenarios.md does not match scenarios/: run the test with FENCEPOST_FIX=1"
    );
}
