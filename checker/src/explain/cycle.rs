//! Explains why a register's history is not linearizable, by finding the shortest cycle of
//! operations in which each must come before the next. The written values must be distinct.
//!
//! Operation A must come before operation B in these cases:
//! - A returned before B was called.
//! - A wrote the value that B read.
//! - A read the initial value, and B is a write.
//! - A belongs to a group that must come before B's group. A group is the write and the reads of
//!   one value. Each value is written only once, so a legal order cannot interleave two groups. If
//!   any operation of one group returned before any of another was called, the whole first group
//!   therefore comes before the second.

use petgraph::graph::{DiGraph, NodeIndex};
use petgraph::visit::{Bfs, EdgeRef, Walker};

use crate::models::register::{RegCall, RegOp, Took};
use crate::ops::Timed;

/// The most operations for which the graph of all pairs is built.
const LARGE: usize = 64;

fn graph(ops: &[Timed<RegOp>], at: &[usize], initial: u32) -> DiGraph<usize, ()> {
    let mut g = DiGraph::new();
    let nodes: Vec<NodeIndex> = at.iter().map(|&i| g.add_node(i)).collect();
    let precedes = |a: usize, b: usize| ops[a].ret < ops[b].call;
    let value = |i: usize| ops[i].op.a;
    for (x, &a) in at.iter().enumerate() {
        for (y, &b) in at.iter().enumerate().filter(|&(y, _)| y != x) {
            let write = |i: usize| ops[i].op.call == RegCall::Write && ops[i].op.took != Took::No;
            let same = value(a) == value(b);
            let reads_from = same && write(a) && !write(b);
            let first = value(a) == initial && !write(a) && write(b);
            let apart = !same
                && at.iter().any(|&u| {
                    value(u) == value(a)
                        && at.iter().any(|&v| value(v) == value(b) && precedes(u, v))
                });
            if precedes(a, b) || reads_from || first || apart {
                g.add_edge(nodes[x], nodes[y], ());
            }
        }
    }
    g
}

/// Finds a shortest path from `from` to `to`, by breadth-first search.
fn path(g: &DiGraph<usize, ()>, from: NodeIndex, to: NodeIndex) -> Option<Vec<NodeIndex>> {
    let mut parent = vec![None; g.node_count()];
    for node in Bfs::new(g, from).iter(g) {
        for e in g.edges(node).filter(|e| e.target() != from) {
            parent[e.target().index()].get_or_insert(node);
        }
    }
    let mut path = vec![to];
    while *path.last()? != from {
        path.push(parent[path.last()?.index()]?);
    }
    path.reverse();
    Some(path)
}

/// A shortest cycle of operations, each of which must come before the next, the
/// last before the first. Empty if there is none.
pub(crate) fn shortest(ops: &[Timed<RegOp>], at: &[usize], initial: u32) -> Vec<usize> {
    if at.len() > LARGE {
        return Vec::new();
    }
    let g = graph(ops, at, initial);
    let closed = |e: petgraph::graph::EdgeReference<()>| path(&g, e.target(), e.source());
    let best = g.edge_references().filter_map(closed).min_by_key(Vec::len);
    best.unwrap_or_default().into_iter().map(|n| g[n]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn op(call: u64, ret: u64, kind: RegCall, a: u32) -> Timed<RegOp> {
        Timed {
            call,
            ret,
            process: call,
            op: RegOp {
                fence: 0,
                a,
                b: 0,
                call: kind,
                took: Took::Yes,
            },
        }
    }

    #[test]
    fn stale_read_is_a_cycle_of_two() {
        // write 1, write 2, then a read of 1: it must come before write 2, and after.
        let ops = [
            op(0, 1, RegCall::Write, 1),
            op(2, 3, RegCall::Write, 2),
            op(4, 5, RegCall::Read, 1),
        ];
        let cycle = shortest(&ops, &[0, 1, 2], 0);
        assert_eq!(cycle.len(), 2, "{cycle:?}");
        assert_ne!(
            ops[cycle[0]].op.a, ops[cycle[1]].op.a,
            "between the two values"
        );
    }

    #[test]
    fn good_order_has_none() {
        let ops = [
            op(0, 1, RegCall::Write, 1),
            op(2, 3, RegCall::Read, 1),
            op(4, 5, RegCall::Write, 2),
        ];
        assert!(shortest(&ops, &[0, 1, 2], 0).is_empty());
    }
}
