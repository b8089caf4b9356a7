#![allow(clippy::unwrap_used)]

use super::*;
use crate::members::{Member, Members};
use crate::wal::RealDir;

/// The identity of one of three replicas.
fn identity(id: u64) -> Identity {
    Identity {
        id,
        peers: (1..=3).map(|id| (id, format!("{id}:1"))).collect(),
        ..Identity::default()
    }
}

fn book(path: &std::path::Path, id: u64) -> PeerBook {
    flushed(path, id, 0)
}

/// Opens a replica's peer book for a run that starts at this flush count.
fn flushed(path: &std::path::Path, id: u64, sequence: u64) -> PeerBook {
    let dir = Arc::new(RealDir::open(path).unwrap());
    let stats = Arc::new(FlushStats::default());
    stats.set_sequence(sequence);
    let failed = watch::channel(None).0;
    PeerBook::open(identity(id), dir, stats, failed).unwrap()
}

fn dirs<const COUNT: usize>() -> [tempfile::TempDir; COUNT] {
    std::array::from_fn(|_| tempfile::tempdir().unwrap())
}

fn is_rolled_back(admitted: Result<(), PeerError>) -> bool {
    matches!(admitted, Err(PeerError::RolledBack { .. }))
}

#[test]
fn a_late_greeting_is_no_sign_of_a_roll_back() {
    let [one, two] = dirs();
    let first = book(one.path(), 1);
    let second = flushed(two.path(), 2, 40);
    let late = second.hello(1, None);
    second.stats.set_sequence(50);
    first.admit(&second.hello(1, None)).unwrap();
    let why = first.admit(&late).unwrap_err();
    assert!(!why.to_string().contains("rolled back"), "{why}");
    drop(second);
    // A new run is checked by the flush count at which it starts.
    first
        .admit(&flushed(two.path(), 2, 51).hello(1, None))
        .unwrap();
    let again = flushed(two.path(), 2, 49);
    assert!(is_rolled_back(first.admit(&again.hello(1, None))));
}

#[test]
fn a_wiped_replica_is_refused_by_those_who_knew_it() {
    let [one, two, new, anew] = dirs();
    let first = book(one.path(), 1);
    let hello = book(two.path(), 2).hello(1, None);
    first.admit(&hello).unwrap();
    let second = flushed(new.path(), 2, 99);
    let wiped = second.hello(1, None);
    assert_eq!(first.admit(&wiped), Err(PeerError::Wiped { from: 2 }));
    drop(first);
    let first = book(one.path(), 1);
    assert_eq!(
        first.admit(&wiped),
        Err(PeerError::Wiped { from: 2 }),
        "remembered across a restart"
    );
    let stranger = Hello {
        cluster: 7,
        ..hello.clone()
    };
    let nobody = Hello { from: 4, ..hello };
    let refused = first.admit(&stranger);
    assert!(matches!(refused, Err(PeerError::Stranger { .. })));
    assert_eq!(first.admit(&nobody), Err(PeerError::NoMember { from: 4 }));
    let of_old = first.told();
    // A replica with a fresh directory does not know about the wipe.
    let first = book(anew.path(), 1);
    first.admit(&wiped).unwrap();
    // Reports about the old directory do not affect the new one.
    first.learn(&of_old).unwrap();
    second.learn(&of_old).unwrap();
    first.admit(&second.hello(1, None)).unwrap();
    first.write_down().unwrap();
    drop((first, second));
    let first = book(anew.path(), 1);
    let rolled_back = flushed(new.path(), 2, 98).hello(1, None);
    assert!(
        is_rolled_back(first.admit(&rolled_back)),
        "remembered as well, if it was written down"
    );
}

#[test]
fn who_was_set_back_is_refused_also_once_it_is_as_far_again() {
    let [one, two] = dirs();
    let first = book(one.path(), 1);
    let second = flushed(two.path(), 2, 10);
    first.admit(&second.hello(1, None)).unwrap();
    first.acknowledged(2, second.run, 40);
    drop(second);
    let second = flushed(two.path(), 2, 39);
    first.acknowledged(2, second.run, 60);
    assert!(is_rolled_back(first.admit(&second.hello(1, None))));
    second.stats.set_sequence(60);
    assert!(is_rolled_back(first.admit(&second.hello(1, None))));
}

#[test]
fn what_one_heard_the_others_know() {
    let [one, two, three] = dirs();
    let (first, third) = (book(one.path(), 1), book(three.path(), 3));
    let second = flushed(two.path(), 2, 10);
    for other in [&first, &third] {
        other.admit(&second.hello(other.id, None)).unwrap();
    }
    first.acknowledged(2, second.run, 40);
    third.admit(&first.hello(3, None)).unwrap();
    drop(second);
    let second = flushed(two.path(), 2, 39);
    assert!(is_rolled_back(third.admit(&second.hello(3, None))));
    // Once the response reveals the rollback, the replica stops, even with peers that would not
    // notice.
    let mut failed = second.failed.subscribe();
    let refused = third.hello(2, Some("rolled back".to_owned()));
    let own = PeerError::SetBack {
        seen: 40,
        began: 39,
    };
    assert_eq!(second.admit(&refused), Err(own.clone()));
    assert_eq!(*failed.borrow_and_update(), Some(own.to_string()));
    let stranger = book(dirs::<1>()[0].path(), 1);
    assert_eq!(second.admit(&stranger.hello(2, None)), Err(own.clone()));
    let dir = Arc::clone(&second.dir);
    let stats = Arc::new(FlushStats::default());
    stats.set_sequence(99);
    let failed = watch::channel(None).0;
    let again = PeerBook::open(identity(2), dir, stats, failed);
    assert_eq!(again.err().unwrap().to_string(), own.to_string());
}

#[test]
fn a_restart_is_no_roll_back_whoever_tells_of_it_first() {
    let [one, two, three] = dirs();
    let (first, third) = (book(one.path(), 1), book(three.path(), 3));
    for (began, flushed_to) in [(10, 13), (13, 13), (13, 13), (13, 17), (20, 20)] {
        let second = flushed(two.path(), 2, began);
        let early = second.hello(3, None);
        first.admit(&second.hello(1, None)).unwrap();
        first.acknowledged(2, second.run, flushed_to);
        second.stats.set_sequence(flushed_to);
        third.learn(&first.told()).unwrap();
        // In the first iteration the directory is unknown, so reports about it are ignored.
        let greeted = third.admit(&early);
        assert!(greeted.is_ok() || greeted == Err(PeerError::Late { from: 2 }));
        third.admit(&second.hello(3, None)).unwrap();
        second.learn(&third.told()).unwrap();
        first.learn(&third.told()).unwrap();
    }
}

#[test]
fn a_directory_is_of_one_replica() {
    let path = tempfile::tempdir().unwrap();
    let dir: Arc<dyn Dir> = Arc::new(RealDir::open(path.path()).unwrap());
    let open = |id| {
        let (dir, stats) = (Arc::clone(&dir), Arc::default());
        let failed = watch::channel(None).0;
        PeerBook::open(identity(id), dir, stats, failed)
    };
    let why = |id| open(id).err().unwrap().to_string();
    open(1).unwrap();
    open(1).unwrap();
    assert!(
        why(2).contains("of replica 1, but this replica's id is 2"),
        "{}",
        why(2)
    );
    // The file as an earlier version wrote it.
    dir.replace("peers.json", br#"{"incarnation":7,"peers":{"2":5,"3":6}}"#)
        .unwrap();
    assert!(why(2).contains("replica 2"), "{}", why(2));
    open(1).unwrap();
    assert!(why(3).contains("of replica 1"), "{}", why(3));
}

/// Builds a member list at `version` from these replicas, with their current incarnations.
fn agreed(version: u64, highest: u64, books: &[&PeerBook]) -> Agreed {
    let one = |book: &&PeerBook| {
        let member = Member {
            peer: format!("{}:1", book.id),
            url: String::new(),
            incarnation: book.incarnation(book.id),
            leaving: false,
        };
        (book.id, member)
    };
    let list = books.iter().map(one).collect();
    Agreed {
        version,
        members: Members { list, highest },
    }
}

#[test]
fn who_was_removed_is_told_so_and_does_not_start_again() {
    let [one, two, three, four] = dirs();
    let (first, second) = (book(one.path(), 1), book(two.path(), 2));
    let joining = Identity {
        join: true,
        peers: [(4, "4:1".to_owned())].into(),
        ..identity(4)
    };
    let open_fourth = || {
        let dir = Arc::new(RealDir::open(four.path()).unwrap());
        let failed = watch::channel(None).0;
        PeerBook::open(joining.clone(), dir, Arc::default(), failed).unwrap()
    };
    let fourth = open_fourth();
    second.admit(&first.hello(2, None)).unwrap();
    let early = first.admit(&fourth.hello(1, None));
    assert_eq!(early, Err(PeerError::NoMember { from: 4 }));
    fourth.admit(&first.hello(4, None)).unwrap();
    let third = book(three.path(), 3);
    first
        .adopt(&agreed(2, 4, &[&first, &third, &fourth]))
        .unwrap();
    // The handshake carries the member list, which survives a restart.
    third.admit(&first.hello(3, None)).unwrap();
    third.admit(&fourth.hello(3, None)).unwrap();
    drop(third);
    let third = book(three.path(), 3);
    assert_eq!(third.roster.others(), [1, 4].into());
    assert_eq!(third.roster.addresses(4), ["4:1"]);
    let removed = first.admit(&second.hello(1, None));
    assert_eq!(removed, Err(PeerError::Removed { from: 2 }));
    let mut failed = second.failed.subscribe();
    let refusal = first.hello(2, Some("removed".to_owned()));
    assert!(second.admit(&refusal).is_err());
    let why = failed.borrow_and_update().clone().unwrap();
    assert!(why.contains("replica 2 was removed"), "{why}");
    let dir = Arc::clone(&second.dir);
    drop(second);
    let again = PeerBook::open(identity(2), dir, Arc::default(), watch::channel(None).0);
    assert_eq!(again.err().unwrap().to_string(), why);
    // A wrong directory uses a member's number before this replica has met the real one.
    let other = dirs::<1>();
    let dir = Arc::new(RealDir::open(other[0].path()).unwrap());
    let wiped = PeerBook::open(joining.clone(), dir, Arc::default(), watch::channel(None).0);
    let [anew] = dirs();
    let fifth = book(anew.path(), 3);
    fifth.adopt(&third.roster.agreed().unwrap()).unwrap();
    let refused = fifth.admit(&wiped.unwrap().hello(3, None));
    assert_eq!(refused, Err(PeerError::Wiped { from: 4 }));
}

#[test]
fn a_removal_holds_where_the_process_ended_as_it_heard_of_it() {
    let [one, two] = dirs();
    let (first, second) = (book(one.path(), 1), book(two.path(), 2));
    second.roster.adopt(&agreed(2, 3, &[&first])).unwrap();
    let again = PeerBook::open(identity(2), second.dir, Arc::default(), second.failed);
    assert!(again.err().unwrap().to_string().contains("was removed"));
}

#[test]
fn two_that_were_wiped_do_not_go_on_as_a_cluster_nor_end_a_sound_one() {
    let paths: [_; 5] = dirs();
    let [first, second, third, new_first, new_second] =
        std::array::from_fn(|at| book(paths[at].path(), at as u64 % 3 + 1));
    let greets = |from: &PeerBook, to: &PeerBook| to.admit(&from.hello(to.id, None));
    greets(&first, &second).unwrap();
    greets(&first, &third).unwrap();
    greets(&new_second, &new_first).unwrap();
    let wiped = Err(PeerError::Wiped { from: 1 });
    assert_eq!(greets(&new_first, &second), wiped);
    assert!(second.failed.borrow().is_none());
    assert_eq!(greets(&third, &new_first), wiped);
    assert!(new_first.failed.borrow().is_some());
}
