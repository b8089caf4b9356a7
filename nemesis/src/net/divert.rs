//! Adds and removes the iptables rules that divert a network namespace's packets to Fencepost's
//! [queue](super::queue), where the `packets` and `connection-close` faults can delay or drop them.
//!
//! The rules have `--queue-bypass`, so packets pass if nothing reads the queue. A killed controller
//! therefore leaves the network working.

use std::net::IpAddr;

use super::nft;
use super::ns::NetNs;
use crate::order::Order;
use crate::process::Proc;
use crate::receipt::Reason;

/// A built-in chain, and the option that names the other end of its packets.
pub(crate) type Hook = (&'static str, &'static str);
pub(crate) const OUT: Hook = ("OUTPUT", "-d");
pub(crate) const IN: Hook = ("INPUT", "-s");

/// The `mangle` table for one IP version, in the calling thread's namespace.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mangle {
    V4,
    V6,
}

impl Mangle {
    /// Runs one iptables command on this table.
    ///
    /// # Errors
    /// If iptables is missing or fails.
    pub(crate) fn run(self, line: &str) -> Result<String, Reason> {
        let tool = match self {
            Mangle::V4 => "iptables",
            Mangle::V6 => "ip6tables",
        };
        let args: Vec<&str> = ["-w", "-t", "mangle"]
            .into_iter()
            .chain(line.split(' '))
            .collect();
        nft::run(tool, &args, "")
    }

    /// The table's name as nft lists it.
    pub(crate) fn table(self) -> &'static str {
        match self {
            Mangle::V4 => "table ip mangle",
            Mangle::V6 => "table ip6 mangle",
        }
    }

    /// Deletes the table if it has no rules. iptables creates it on first use and never removes it.
    ///
    /// # Errors
    /// If iptables or nft is missing or fails.
    pub(crate) fn delete_if_empty(self) -> Result<(), Reason> {
        if !self.run("-S")?.contains("-A ") && nft::rules()?.contains(self.table()) {
            nft::apply(&format!("delete {}\n", self.table()))?;
        }
        Ok(())
    }
}

/// The rules of one fault in one namespace. Dropping it removes them.
pub(crate) struct Divert {
    pub ns: NetNs,
    /// The NFQUEUE number.
    pub number: u16,
    mangle: Mangle,
    chain: String,
    /// The built-in chains that may currently jump to our chain.
    hooks: &'static [Hook],
    /// The rules that existed before the fault, excluding those of Fencepost.
    was: String,
}

impl Divert {
    /// Prepares rules for the IP version of the address of `p`, without changing anything yet.
    ///
    /// # Errors
    /// If `p` has no network namespace of its own.
    pub(crate) async fn prepare(p: &Proc, run_id: &str, order: &Order) -> Result<Self, Reason> {
        let ns = NetNs::of(p)?;
        let (mangle, first) = match p.addr {
            Some(IpAddr::V6(_)) => (Mangle::V6, 17_000),
            _ => (Mangle::V4, 7_000),
        };
        let nth: u16 = order.id.trim_start_matches('f').parse().unwrap_or(0);
        let chain = format!("fp_{run_id}_{}", order.id);
        Ok(Divert {
            was: ns.enter(nft::foreign_rules).await.unwrap_or_default(),
            ns,
            number: first + nth % 10_000,
            mangle,
            chain: chain.chars().take(28).collect(),
            hooks: &[],
        })
    }

    /// Diverts the packets to or from `peers` to the queue.
    ///
    /// # Errors
    /// If iptables fails.
    pub(crate) async fn add(
        &mut self,
        hooks: &'static [Hook],
        peers: &[IpAddr],
    ) -> Result<(), Reason> {
        self.hooks = hooks;
        let (chain, mangle) = (&self.chain, self.mangle);
        let queue = format!("-j NFQUEUE --queue-num {} --queue-bypass", self.number);
        let peers: Vec<String> = peers.iter().map(ToString::to_string).collect();
        let mut lines = vec![format!("-N {chain}")];
        if mangle == Mangle::V6 {
            // Exempt neighbour discovery. Its IPv4 counterpart, ARP, bypasses iptables too.
            lines.push(format!("-A {chain} -p ipv6-icmp -j RETURN"));
        }
        for (hook, side) in hooks {
            lines.push(format!("-A {chain} {side} {} {queue}", peers.join(",")));
            lines.push(format!("-I {hook} -j {chain}"));
        }
        let add = move || lines.iter().try_for_each(|l| mangle.run(l).map(drop));
        self.ns.enter(add).await
    }

    /// Removes the rules, even if only some of them were added.
    ///
    /// # Errors
    /// If iptables fails.
    pub(crate) fn remove(&mut self) -> Result<(), Reason> {
        let (chain, mangle) = (&self.chain, self.mangle);
        self.ns.run(|| {
            if self.hooks.is_empty() || !mangle.run("-S")?.contains(chain) {
                return Ok(());
            }
            for (hook, _) in self.hooks {
                // The jump may be missing if the install failed halfway.
                let _ = mangle.run(&format!("-D {hook} -j {chain}"));
            }
            mangle.run(&format!("-F {chain}"))?;
            mangle.run(&format!("-X {chain}"))?;
            if !self.was.contains(mangle.table()) {
                mangle.delete_if_empty()?;
            }
            Ok(())
        })?;
        self.hooks = &[];
        Ok(())
    }

    /// Whether the rules that Fencepost does not own are exactly as they were before the fault.
    pub(crate) async fn left_no_trace(&self) -> bool {
        let now = self.ns.enter(nft::foreign_rules).await;
        now.is_ok_and(|now| now == self.was)
    }
}

impl Drop for Divert {
    fn drop(&mut self) {
        // A drop cannot report errors, and the namespaces are removed with the run anyway.
        let _ = self.remove();
    }
}
