//! Undoes the faults that a killed controller left active: resumes stopped processes, restores
//! their clocks, and removes the run's firewall rules. This matters for servers that outlive the
//! run, such as a user's own containers.

use std::fs::File;
use std::path::Path;

use nix::sched::{CloneFlags, setns};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::net::divert::Mangle;
use crate::net::nft;
use crate::process::Stat;
use crate::receipt::Reason;
use crate::vdso::patch;

/// Resumes a process if it is stopped, and restores its clocks if they are skewed. Returns whether
/// either was needed.
///
/// # Errors
/// If its clocks cannot be restored.
pub fn process(pid: i32) -> Result<bool, Reason> {
    let bent = patch::found(pid)?;
    if let Some(patched) = &bent {
        patched.restore()?;
    }
    let stopped = Stat::of(pid).is_some_and(|s| s.is_stopped());
    if stopped {
        // An error means that the process has exited in the meantime.
        let _ = kill(Pid::from_raw(pid), Signal::SIGCONT);
    }
    Ok(stopped || bent.is_some())
}

/// Removes a run's firewall tables and chains from a network namespace, and returns how many there
/// were.
///
/// # Errors
/// If the namespace cannot be entered, or a rule cannot be removed.
pub fn rules(netns: &Path, run_id: &str) -> Result<usize, Reason> {
    let file = File::open(netns)?;
    let run = run_id.to_owned();
    let inside = move || {
        setns(&file, CloneFlags::CLONE_NEWNET)
            .map_err(|e| Reason(format!("cannot enter a network namespace: {e}")))?;
        remove(&run)
    };
    std::thread::spawn(inside)
        .join()
        .unwrap_or_else(|_| Err(Reason::new("a thread inside a network namespace panicked")))
}

fn remove(run: &str) -> Result<usize, Reason> {
    // If nft is not installed, no fault can have added any rules.
    if nft::have("nft", "nftables").is_err() {
        return Ok(0);
    }
    let rules = nft::rules()?;
    let tables = tables_of(&rules, run);
    if !tables.is_empty() {
        nft::apply(
            &tables
                .iter()
                .map(|t| format!("delete table {t}\n"))
                .collect::<String>(),
        )?;
    }
    if !rules.contains(&format!("\tchain fp_{run}_")) {
        return Ok(tables.len());
    }
    let mut count = tables.len();
    for mangle in [Mangle::V4, Mangle::V6] {
        if !rules.contains(mangle.table()) {
            continue;
        }
        let ours = removals(&mangle.run("-S")?, run);
        ours.iter()
            .try_for_each(|line| mangle.run(line).map(drop))?;
        if !ours.is_empty() {
            mangle.delete_if_empty()?;
        }
        count += ours.len();
    }
    Ok(count)
}

/// Finds the run's tables in a rule set, such as `inet fencepost_RUN_f1`.
fn tables_of<'a>(rules: &'a str, run: &str) -> Vec<&'a str> {
    let mark = format!(" fencepost_{run}_");
    let named = rules.lines().filter_map(|l| l.strip_prefix("table "));
    named
        .filter(|t| t.contains(&mark))
        .map(|t| t.trim_end_matches(" {"))
        .collect()
}

/// Given the output of `iptables -S`, returns the commands that remove a run's chains and the jumps
/// to them.
fn removals(listed: &str, run: &str) -> Vec<String> {
    let mark = format!("fp_{run}_");
    let jumps = listed.lines().filter_map(|l| l.strip_prefix("-A "));
    let jumps = jumps.filter(|l| !l.starts_with(&mark) && l.contains(&format!("-j {mark}")));
    let chains = || {
        listed
            .lines()
            .filter_map(|l| l.strip_prefix("-N "))
            .filter(|c| c.starts_with(&mark))
    };
    let flushed = chains().map(|c| format!("-F {c}"));
    let removed = chains().map(|c| format!("-X {c}"));
    jumps
        .map(|l| format!("-D {l}"))
        .chain(flushed)
        .chain(removed)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_run_made_is_removed() {
        let rules = "table inet fencepost_ab_f1 {\n}\ntable inet fencepost_abc_f1 {\n}\ntable ip nat {\n}\n";
        assert_eq!(tables_of(rules, "ab"), ["inet fencepost_ab_f1"]);
        let listed = "-P INPUT ACCEPT\n-N fp_ab_f2\n-N other\n-A INPUT -j fp_ab_f2\n-A INPUT -s 10.0.0.1/32 -j DROP\n\
                      -A fp_ab_f2 -s 10.0.0.2/32 -j NFQUEUE --queue-num 7002 --queue-bypass\n";
        assert_eq!(
            removals(listed, "ab"),
            ["-D INPUT -j fp_ab_f2", "-F fp_ab_f2", "-X fp_ab_f2"]
        );
        assert!(removals(listed, "cd").is_empty());
    }
}
