//! Tests the Raft implementation in scripted situations: when the leader must and must not change,
//! when entries are sent and committed, and how the log is recovered after a crash.
//! `tests_random.rs` checks Raft's safety guarantees in random runs.
#![allow(clippy::unwrap_used)]

use super::leader::{GATHER, PATIENCE};
use super::tests_random::{BEAT, Cluster};
use super::*;

/// Starts an idle cluster of three, and returns it with the leader's and the followers' ids.
fn led() -> (Cluster, [u64; 3]) {
    let mut cluster = Cluster::new(1);
    cluster.run(10);
    let leader = cluster.leader().unwrap();
    (cluster, [leader, (leader + 1) % 3, (leader + 2) % 3])
}

fn isolate(cluster: &mut Cluster, id: u64) {
    cluster.cut = (0..3)
        .flat_map(|other| [(id, other), (other, id)])
        .collect();
}

fn command() -> Blob {
    Blob([7].into())
}

#[test]
fn a_leader_that_hung_up_is_not_waited_for_and_a_silent_one_is() {
    for (hangs_up, beats) in [(true, 2), (false, 11)] {
        let (mut cluster, [leader, ..]) = led();
        isolate(&mut cluster, leader);
        if hangs_up {
            cluster
                .rafts
                .iter_mut()
                .for_each(|raft| raft.hung_up(leader));
        }
        cluster.run(beats / 3 * 2);
        assert_eq!(cluster.leader(), Some(leader));
        cluster.run(beats - beats / 3 * 2);
        assert_ne!(cluster.leader().unwrap(), leader);
    }
}

#[test]
fn nobody_is_deposed_for_one_lost_link_a_standstill_of_all_or_slow_disks() {
    let (mut cluster, [leader, one, _]) = led();
    let term = cluster.raft(leader).term();
    cluster.cut = [(leader, one)].into();
    cluster.raft(one).hung_up(leader);
    cluster.run(40);
    cluster.cut.clear();
    cluster.run(2);
    cluster
        .rafts
        .iter_mut()
        .for_each(|raft| raft.advance(100 * BEAT));
    cluster.stalled = [0, 1, 2].into();
    cluster.raft(leader).propose(command()).unwrap();
    cluster.run(40);
    for raft in &cluster.rafts[..3] {
        assert_eq!((raft.term(), raft.leader()), (term, Some(leader)));
    }
}

#[test]
fn a_leader_that_is_heard_and_hears_nobody_gives_way() {
    let (mut cluster, [leader, one, other]) = led();
    cluster.cut = [(one, leader), (other, leader)].into();
    cluster.run(20);
    assert_ne!(cluster.leader().unwrap(), leader);
}

#[test]
fn any_two_disks_commit_and_one_does_not() {
    let (mut cluster, [leader, one, _]) = led();
    cluster.stalled = [leader, one].into();
    let at = cluster.raft(leader).propose(command()).unwrap();
    cluster.run(3);
    assert_eq!(cluster.raft(leader).commit(), at.index);
    cluster.stalled = [leader].into();
    cluster.run(1);
    assert_eq!(cluster.raft(leader).commit(), at.index + 1);
}

#[test]
fn a_transfer_commits_what_is_on_its_way_or_is_given_up() {
    let (mut cluster, [leader, heir, _]) = led();
    let at = cluster.raft(leader).propose(command()).unwrap();
    assert!(cluster.raft(leader).transfer(heir));
    assert_eq!(cluster.raft(leader).propose(command()), Err(Some(heir)));
    cluster.run(1);
    assert_eq!(cluster.leader(), Some(heir));
    assert!(cluster.raft(heir).log.has(Some(at)));
    isolate(&mut cluster, leader);
    assert!(cluster.raft(heir).transfer(leader));
    cluster.run(7);
    cluster.raft(heir).propose(command()).unwrap();
}

#[test]
fn a_commit_goes_with_the_next_entries_or_alone_a_little_later() {
    let (mut cluster, [leader, one, _]) = led();
    let raft = cluster.raft(leader);
    raft.deadline = raft.now + BEAT;
    let sent = |raft: &mut Raft| -> Vec<Body> {
        let all = raft.output().unwrap().messages.into_iter();
        all.filter(|(to, _)| *to == one)
            .map(|(_, message)| message.body)
            .collect()
    };
    for _ in 0..2 {
        let LogId { term, index } = raft.propose(command()).unwrap();
        assert!(matches!(sent(raft)[..], [Body::Append { commit, .. }] if commit == index));
        raft.synced(1);
        let body = Body::Appended(index + 1);
        raft.step(one, Message { term, body });
        assert_eq!((sent(raft), raft.commit()), (vec![], index + 1));
    }
    assert!(raft.idle_for() < BEAT / 10);
    raft.advance(raft.idle_for());
    assert!(
        matches!(sent(raft)[..], [Body::Heartbeat { commit, .. }] if commit == raft.log.last())
    );
}

#[test]
fn a_spare_follower_gets_entries_together_and_takes_the_place_of_one_that_stalls() {
    let (mut cluster, [leader, quick, spare]) = led();
    let raft = cluster.raft(leader);
    raft.deadline = raft.now + BEAT;
    // Returns the receiver and the number of entries of each append.
    let sent = |raft: &mut Raft| -> Vec<(u64, usize)> {
        let output = raft.output().unwrap();
        raft.synced(output.writes.len());
        let all = output.messages.into_iter();
        all.filter_map(|(to, message)| match message.body {
            Body::Append { entries, .. } => Some((to, entries.len())),
            _ => None,
        })
        .collect()
    };
    let commit_by = |raft: &mut Raft, from| {
        let (term, whole) = (raft.term(), raft.log.length());
        assert!(raft.commit() < whole);
        let body = Body::Appended(whole);
        raft.step(from, Message { term, body });
        assert_eq!(raft.commit(), whole);
    };
    raft.append_bytes = usize::MAX;
    raft.propose(command()).unwrap();
    assert_eq!(sent(raft).len(), 2, "after a rest nobody waits");
    let cycle = |raft: &mut Raft| {
        raft.advance(GATHER / 10);
        commit_by(raft, quick);
        raft.propose(command()).unwrap();
        sent(raft)
    };
    for _ in 0..9 {
        assert_eq!(cycle(raft), [(quick, 1)]);
    }
    assert!(cycle(raft).contains(&(spare, 10)));
    for _ in 0..3 {
        assert_eq!(cycle(raft), [(quick, 1)]);
    }
    assert_eq!(raft.idle_for(), PATIENCE);
    raft.advance(PATIENCE);
    assert_eq!(sent(raft), [(spare, 3)]);
    commit_by(raft, spare);
    raft.propose(command()).unwrap();
    assert!(sent(raft).contains(&(spare, 1)));
}

#[test]
fn who_lacks_what_it_acknowledged_stops() {
    let mut wiped = Raft::new(1, Log::default(), Vote::default(), BEAT, 0);
    let body = Body::Heartbeat {
        round: 0,
        commit: Some(at(4)),
    };
    wiped.step(2, Message { term: 1, body });
    assert!(wiped.output().unwrap_err().contains("acknowledged"));
}

/// One of three replicas in term 1, with entries 1 to 3 of that term, none known to be committed.
fn with_a_tail() -> Raft {
    let mut raft = Raft::new(0, Log::default(), Vote::default(), BEAT, 0);
    raft.found([0, 1, 2].into());
    raft.cast(1, None);
    for index in 1..=3 {
        let (id, payload) = (at(index), Payload::Blank);
        raft.push(Entry { id, payload });
    }
    raft
}

fn sync(raft: &mut Raft) -> Vec<Write> {
    let writes = raft.output().unwrap().writes;
    raft.synced(writes.len());
    writes
}

/// Figure 3.7 of the dissertation, which random runs rarely reach.
#[test]
fn entries_of_an_earlier_term_are_committed_only_by_one_of_this() {
    let mut raft = with_a_tail();
    raft.campaign();
    for (body, commit) in [
        (Body::Voted, 0),
        (Body::Appended(4), 0),
        (Body::Appended(5), 5),
    ] {
        sync(&mut raft);
        raft.step(1, Message { term: 2, body });
        assert_eq!(raft.commit(), commit);
    }
}

#[test]
fn what_contradicts_a_snapshot_does_not_follow_it_after_a_crash() {
    let mut raft = with_a_tail();
    let last_log_id = Some(LogId { term: 2, index: 2 });
    let meta = SnapshotMeta {
        last_log_id,
        ..SnapshotMeta::default()
    };
    raft.cast(2, None);
    let mut writes = sync(&mut raft);
    assert!(raft.offer(1, 2, &meta) && !raft.may_save());
    writes.extend(sync(&mut raft));
    assert!(raft.may_save());
    let last = |saved| Log::recover(writes.clone(), saved).unwrap().0.last();
    assert_eq!(last(meta), last_log_id);
    assert_eq!(
        last(SnapshotMeta::default()),
        Some(at(1)),
        "before it is saved"
    );
}

fn at(index: u64) -> LogId {
    LogId { term: 1, index }
}

fn entry(index: u64) -> Write {
    let (id, payload) = (at(index), Payload::Blank);
    Write::Entry(Entry { id, payload })
}

/// Recovers a log, and returns its range of indexes.
fn recovered(writes: &[Write], snapshot: u64) -> Result<std::ops::Range<u64>, String> {
    let meta = SnapshotMeta {
        last_log_id: Some(at(snapshot)),
        ..SnapshotMeta::default()
    };
    Log::recover(writes.to_vec(), meta).map(|(log, _)| log.first()..log.length())
}

#[test]
fn a_log_begins_after_the_snapshot_where_it_does_not_reach_up_to_it() {
    assert_eq!(recovered(&[0, 1, 2].map(entry), 2), Ok(0..3));
    assert_eq!(recovered(&[0, 1].map(entry), 3), Ok(4..4));
    // Entry 3 was in a received snapshot. The snapshot on disk was taken later.
    let gap = [0, 1, 2, 4, 5, 6].map(entry);
    assert_eq!(recovered(&gap, 5), Ok(6..7));
    assert_eq!(recovered(&gap, 3), Ok(4..7));
    assert!(recovered(&gap, 2).unwrap_err().contains("lacks entry 3"));
}

#[test]
fn what_a_purge_covers_is_gone_also_where_a_segment_repeats_the_purge_before_it() {
    let writes = [Write::Purge(at(3)), entry(2), Write::Purge(at(3)), entry(4)];
    assert_eq!(recovered(&writes, 3), Ok(4..5));
    assert_eq!(recovered(&writes[..3], 3), Ok(4..4));
    assert!(recovered(&writes, 2).is_err(), "no snapshot covers it");
}
