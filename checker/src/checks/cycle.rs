//! Finds the shortest cycle in a graph of "must come before" edges. Reports use it to show that
//! grants and writes contradict each other. The edges come from three orders that should agree:
//! - Fencing tokens: an operation with a lower token precedes one with a higher token.
//! - The store's log: the order in which the store applied the operations.
//! - Real time: a grant that was returned before another was requested precedes it.
//!
//! If the orders disagree, there is a cycle. The shortest one is the easiest evidence to read.

use std::collections::VecDeque;

use petgraph::graph::{DiGraph, NodeIndex};
use petgraph::visit::EdgeRef;

/// Finds a shortest cycle among the nodes `0..n`, or `None` if there is no cycle. Each step is a
/// node and the reason why it precedes the next. The cycle starts at its lowest node, and the first
/// one found wins a tie.
pub fn shortest_cycle<W: Copy>(n: usize, before: &[(usize, usize, W)]) -> Option<Vec<(usize, W)>> {
    let mut graph: DiGraph<(), W> = DiGraph::new();
    let nodes: Vec<NodeIndex> = (0..n).map(|_| graph.add_node(())).collect();
    for (a, b, why) in before {
        graph.add_edge(nodes[*a], nodes[*b], *why);
    }
    let mut best: Option<Vec<(usize, W)>> = None;
    for start in &nodes {
        let limit = best.as_ref().map_or(usize::MAX, Vec::len);
        if let Some(cycle) = cycle_from(&graph, *start, limit) {
            best = Some(cycle);
        }
    }
    best
}

/// The shortest cycle through `start` that is shorter than `limit`, by breadth-first search.
fn cycle_from<W: Copy>(
    graph: &DiGraph<(), W>,
    start: NodeIndex,
    limit: usize,
) -> Option<Vec<(usize, W)>> {
    let mut came: Vec<Option<(NodeIndex, W)>> = vec![None; graph.node_count()];
    let mut queue = VecDeque::from([(start, 1)]);
    while let Some((at, length)) = queue.pop_front() {
        if length >= limit {
            return None;
        }
        for edge in graph.edges(at) {
            let (to, why) = (edge.target(), *edge.weight());
            if to == start {
                return Some(walk_back(&came, start, at, why));
            }
            if came[to.index()].is_none() {
                came[to.index()] = Some((at, why));
                queue.push_back((to, length + 1));
            }
        }
    }
    None
}

fn walk_back<W: Copy>(
    came: &[Option<(NodeIndex, W)>],
    start: NodeIndex,
    last: NodeIndex,
    why: W,
) -> Vec<(usize, W)> {
    let mut cycle = vec![(last.index(), why)];
    let mut at = last;
    while at != start {
        let Some((before, why)) = came[at.index()] else {
            break;
        };
        cycle.push((before.index(), why));
        at = before;
    }
    cycle.reverse();
    cycle
}

#[cfg(test)]
mod tests {
    use Order::{Fence, RealTime, Store};

    use super::*;

    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    enum Order {
        RealTime,
        Fence,
        Store,
    }

    #[test]
    fn orders_that_agree_have_no_cycle() {
        let agree = [
            (0, 1, RealTime),
            (0, 1, Fence),
            (1, 2, Store),
            (0, 2, Fence),
        ];
        assert_eq!(shortest_cycle(3, &agree), None);
        assert_eq!(shortest_cycle::<()>(0, &[]), None);
    }

    #[test]
    fn the_shortest_of_several_is_found() {
        let edges = [
            (0, 1, RealTime),
            (1, 2, Store),
            (2, 0, Fence),
            (3, 4, Store),
            (4, 3, Fence),
        ];
        assert_eq!(
            shortest_cycle(5, &edges),
            Some(vec![(3, Store), (4, Fence)])
        );
        assert_eq!(shortest_cycle(5, &edges[..3]).map(|c| c.len()), Some(3));
    }
}
