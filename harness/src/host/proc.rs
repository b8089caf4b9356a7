//! What `/proc` says of processes.

use std::collections::HashMap;

use fencepost_nemesis::Stat;

/// Whether the process runs or could run again: zombies are dead.
#[must_use]
pub fn alive(pid: i32) -> bool {
    Stat::of(pid).is_some_and(|s| s.is_alive())
}

/// Every pid that `/proc` shows.
#[must_use]
fn all() -> Vec<i32> {
    let Ok(dir) = std::fs::read_dir("/proc") else {
        return Vec::new();
    };
    dir.filter_map(|e| e.ok()?.file_name().to_str()?.parse().ok())
        .collect()
}

/// `root` and its living descendants, parents first.
#[must_use]
pub(crate) fn tree(root: i32) -> Vec<i32> {
    let mut children: HashMap<i32, Vec<i32>> = HashMap::new();
    for pid in all() {
        if let Some(s) = Stat::of(pid).filter(Stat::is_alive) {
            children.entry(s.ppid).or_default().push(pid);
        }
    }
    if !alive(root) {
        return Vec::new();
    }
    let mut found = vec![root];
    let mut next = 0;
    while next < found.len() {
        found.extend(children.remove(&found[next]).unwrap_or_default());
        next += 1;
    }
    found
}

/// The living processes of the session that `leader` began.
#[must_use]
pub(crate) fn session(leader: i32) -> Vec<i32> {
    let member = |pid: &i32| Stat::of(*pid).is_some_and(|s| s.session == leader && s.is_alive());
    all().into_iter().filter(member).collect()
}

/// The living processes whose environment says `KEY=VALUE`. Those of other users are not seen.
#[must_use]
pub fn with_env(key: &str, value: &str) -> Vec<i32> {
    let wanted = format!("{key}={value}");
    let says = |pid: &i32| {
        std::fs::read(format!("/proc/{pid}/environ"))
            .is_ok_and(|env| env.split(|b| *b == 0).any(|line| line == wanted.as_bytes()))
    };
    all().into_iter().filter(|p| alive(*p) && says(p)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_process_is_the_root_of_its_tree() {
        let me = std::process::id() as i32;
        assert_eq!(tree(me)[0], me);
        assert!(tree(i32::MAX).is_empty());
    }
}
