#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;

use fencepost_nemesis::fuse_disk::breakpoint::{Breakpoint, Mutation, Operation};

use super::*;

fn servers(replicas: usize, has_leader: bool) -> Servers {
    Servers {
        nodes: replicas,
        replicas: (0..replicas).collect(),
        has_leader,
        can_transfer: has_leader,
        keeps_writes: true,
        ..Servers::default()
    }
}

fn names(servers: &Servers) -> Vec<String> {
    let lists = plan::lists(servers, false);
    lists.iter().map(ServerList::to_string).collect()
}

#[test]
fn races_stay_out_of_a_link_that_replays_a_log() {
    let has_races = |name: &str| {
        let list: ServerList = name.parse().unwrap();
        super::list::ServerAction::has_races(&list.actions(true))
    };
    assert!(has_races("pause.leader+outlast+heal"));
    assert!(!has_races("pause.leader+outlast+heal+restart.same"));
    assert!(!has_races("pause.leader+heal"));
}

#[test]
fn every_generated_name_spells_its_list() {
    let quorum = Servers {
        is_quorum: true,
        ..servers(5, false)
    };
    let all = [
        servers(1, false),
        servers(2, true),
        servers(3, true),
        servers(3, false),
        quorum,
    ];
    for list in all.iter().flat_map(|servers| plan::lists(servers, true)) {
        assert_eq!(list.to_string().parse(), Ok(list));
    }
}

#[test]
fn without_a_leader_hook_each_server_takes_its_turn() {
    let names = names(&servers(3, false));
    for node in 0..3 {
        assert!(names.contains(&format!("isolate.node{node}+outlast+heal")));
    }
    assert!(
        names
            .iter()
            .all(|name| !name.contains("leader") && !name.contains("follower"))
    );
}

#[test]
fn a_log_is_replayed_twice_unless_snapshots_can_be_made_rare() {
    let once = "isolate.leader+heal+restart.same";
    let mut servers = servers(3, true);
    assert!(names(&servers).contains(&format!("{once}+{once}")));
    servers.declares_snapshots = true;
    assert!(names(&servers).contains(&once.into()));
}

#[test]
fn a_single_server_gets_only_the_cases_that_apply_to_it() {
    let single = servers(1, false);
    let lists = plan::lists(&single, true);
    assert!(lists.iter().all(|list| single.lacks(list).is_none()));
    assert!(names(&single).contains(&"power-cut.all".into()));
}

#[test]
fn an_invalid_list_gets_an_error_that_names_the_action() {
    for (name, expected) in [
        ("isolate.leader+wait", r#"action 2, "wait", is unknown"#),
        (
            "isolate",
            r#"action 1, "isolate", needs one of these roles"#,
        ),
        (
            "kill.boss",
            r#"action 1, "kill.boss", needs one of these roles"#,
        ),
        ("heal", r#"action 1, "heal", has no active fault"#),
        (
            "restart.all+heal",
            r#"action 2, "heal", has no active fault"#,
        ),
        (
            "kill.leader+heal.all",
            r#"action 2, "heal.all", has no active fault on that role"#,
        ),
        ("fill.all", r#"action 1, "fill.all", takes no role"#),
        (
            "pause.leader+kill.leader@load",
            r#"action 2, "kill.leader@load", needs healthy"#,
        ),
        (
            "restart.same",
            r#"action 1, "restart.same", must follow a fault"#,
        ),
        (
            "pause.followers+fill",
            r#"action 2, "fill", needs a majority"#,
        ),
        (
            "pause.leader+kill.same",
            r#"action 2, "kill.same", hits a server"#,
        ),
        ("failover+", r#"action 2, "", is unknown"#),
    ] {
        let error = name.parse::<ServerList>().unwrap_err();
        assert!(error.starts_with(expected), "{name}: {error}");
    }
}

#[test]
fn each_mistake_in_a_step_with_a_phase_gets_its_own_error() {
    for (name, expected) in [
        (
            "lag.leader@load",
            r#"action 1, "lag.leader@load", cannot have a phase"#,
        ),
        (
            "kill.all@load",
            r#"action 1, "kill.all@load", has a phase, so it must hit a single server"#,
        ),
        (
            "lag.all@load",
            r#"action 1, "lag.all@load", cannot have a phase"#,
        ),
        (
            "kill.folower@load",
            r#"action 1, "kill.folower@load", has an unknown role"#,
        ),
        ("fill@load", r#"action 1, "fill@load", cannot have a phase"#),
        (
            "kill@load",
            r#"action 1, "kill@load", has a phase, so it must hit a single server"#,
        ),
        (
            "kil.node0@load",
            r#"action 1, "kil.node0@load", is unknown"#,
        ),
        (
            "kill.follower.catch-up",
            r#"action 1, "kill.follower.catch-up", has a second dot; write @"#,
        ),
        (
            "kill.leader@load.0",
            r#"action 1, "kill.leader@load.0", needs the number"#,
        ),
    ] {
        let error = name.parse::<ServerList>().unwrap_err();
        assert!(error.starts_with(expected), "{name}: {error}");
    }
}

#[test]
fn only_a_kill_can_follow_an_isolation_of_the_same_server() {
    let is_valid = |name: &str| name.parse::<ServerList>().is_ok();
    assert!(is_valid("isolate.leader+kill.same+heal"));
    assert!(!is_valid("isolate.leader+pause.same"));
    assert!(!is_valid("isolate.leader+outlast+kill.same"));
}

#[test]
fn a_fault_that_the_list_leaves_active_is_healed_before_the_audit() {
    let actions = "pause.leader".parse::<ServerList>().unwrap().actions(true);
    let audit = actions.iter().position(|a| *a == ServerAction::Audit);
    assert_eq!(
        actions[audit.unwrap() - 1],
        ServerAction::Step(ServerStep::Heal)
    );
}

#[test]
fn an_impossible_step_says_what_it_needs() {
    let mut servers = servers(3, true);
    servers.impossible = vec![(
        ServerFault::Stall,
        super::Lack {
            cause: None,
            reason: "needs FUSE".into(),
        },
    )];
    let lacks = |name: &str| servers.lacks(&name.parse().unwrap());
    assert_eq!(lacks("stall.leader").unwrap().reason, "`stall` needs FUSE");
    let is_unknown = |name: &str| servers.check_names(&name.parse().unwrap()).is_err();
    assert!(is_unknown("kill.leader@vacuum") && !is_unknown("kill.leader@start"));
    assert!(is_unknown("kill.node3") && !is_unknown("kill.node2"));
}

#[test]
fn the_error_for_an_unknown_phase_lists_only_the_phases_that_can_run() {
    let list = "kill.node0@vacuum".parse().unwrap();
    let error = |servers: Servers| servers.check_names(&list).unwrap_err();
    let (replicated, single) = (error(servers(3, true)), error(servers(1, false)));
    for phase in ["catch-up", "install", "takeover"] {
        assert!(replicated.contains(phase), "{replicated}");
        assert!(!single.contains(phase), "{single}");
    }
    assert!(single.contains("load"), "{single}");
}

#[test]
fn only_faults_of_the_storage_lack_a_preset() {
    for fault in ServerFault::ALL {
        let preset = fault.about().preset;
        assert_eq!(preset.is_none(), fault.harms_storage(), "{fault}");
    }
}

#[test]
fn a_known_finding_can_name_every_fault() {
    for fault in ServerFault::ALL {
        let name = fault.reported_as();
        let parsed: fencepost_findings::FaultNames = name.name().parse().unwrap();
        assert_eq!(*parsed, [name]);
    }
}

#[test]
fn a_search_draws_possible_lists_that_depend_only_on_its_seed() {
    for servers in [servers(1, false), servers(3, true), servers(5, false)] {
        let draw = |seed| {
            let mut search = search::Search::new(&servers, seed);
            Vec::from_iter((0..100).map(|_| search.draw().0))
        };
        assert!(draw(7) == draw(7) && draw(7) != draw(8));
        for list in draw(7) {
            assert_eq!(servers.lacks(&list), None);
            for list in list.shorter().into_iter().chain([list]) {
                assert_eq!(list.to_string().parse(), Ok(list));
            }
        }
    }
}

#[test]
fn a_list_is_shrunk_to_no_fault_first_and_then_by_each_step() {
    let list: ServerList = "pause.leader+outlast+heal+fill".parse().unwrap();
    let shorter: Vec<String> = list.shorter().iter().map(ServerList::to_string).collect();
    let expected = [
        "no-fault",
        "fill",
        "pause.leader+heal+fill",
        "pause.leader+outlast+fill",
        "pause.leader+outlast+heal",
    ];
    assert_eq!(shorter, expected);
}

#[test]
fn repeats_on_one_kind_of_file_are_few_points_and_a_rare_operation_is_one() {
    let write = |segment| Operation::new(Mutation::Write, &format!("wal/{segment}.log"));
    let mut operations: Vec<Operation> = (0..100).map(write).collect();
    operations.insert(10, Operation::new(Mutation::Rename, "state.tmp"));
    let points = crash_points(&operations, &[]).into_iter();
    let points: Vec<String> = points
        .map(|p| format!("{} {}", p.operation, p.skip))
        .collect();
    assert_eq!(
        points,
        [
            "write wal/*.log 0",
            "rename state.tmp 0",
            "write wal/*.log 50"
        ]
    );
}

#[test]
fn the_operations_of_a_start_are_no_points_in_whichever_order_they_come() {
    let (create, sync) = (
        Operation::new(Mutation::Create, "pid"),
        Operation::new(Mutation::Sync, "db"),
    );
    let start = [sync.clone(), create.clone()];
    let points = crash_points(&[create, sync.clone(), sync.clone()], &start);
    assert_eq!(points, [Breakpoint::new(sync, 1)]);
}

#[test]
fn the_first_try_follows_a_rename() {
    let created = "abcdefghij".chars();
    let mut operations =
        Vec::from_iter(created.map(|file| Operation::new(Mutation::Create, &file.to_string())));
    operations.push(Operation::new(Mutation::Rename, "snapshot.tmp"));
    operations.push(Operation::new(Mutation::Sync, "snapshots"));
    let points = crash_points(&operations, &[]);

    let mut moment: Moment = "install".parse().unwrap();
    moment.points = super::moment::Points::Ranked(0);
    for seed in 0..10 {
        assert_eq!(moment.choose(&points, seed), [points.len() - 1]);
    }
}

#[test]
fn consecutive_seeds_reach_every_crash_point() {
    let moment: Moment = "load".parse().unwrap();
    let point = |nth: usize| {
        let kind = [Mutation::Create, Mutation::Write, Mutation::Sync][nth % 3];
        let file = char::from(b'g' + nth as u8 / 3);
        Breakpoint::new(Operation::new(kind, &file.to_string()), 0)
    };
    for count in 0..=40 {
        let points = Vec::from_iter((0..count).map(point));
        let tried: BTreeSet<usize> = (7..12)
            .flat_map(|seed| moment.choose(&points, seed))
            .collect();
        assert_eq!(tried, (0..count).collect());
    }
}

#[test]
fn every_seed_begins_with_the_first_point_and_both_sides_of_a_creation() {
    let sync = Operation::new(Mutation::Sync, "wal");
    let mut points = Vec::from_iter((0..36).map(|skip| Breakpoint::new(sync.clone(), skip)));
    points[4] = Breakpoint::new(Operation::new(Mutation::Create, "snapshot"), 0);
    points[5] = Breakpoint::new(Operation::new(Mutation::Write, "snapshot"), 0);
    let moment: Moment = "install".parse().unwrap();
    for seed in 0..6 {
        let chosen = moment.choose(&points, seed);
        assert_eq!(
            BTreeSet::from([chosen[0], chosen[1], chosen[2]]),
            BTreeSet::from([0, 4, 5])
        );
        assert_eq!(BTreeSet::from_iter(chosen).len(), 12);
    }
}

#[test]
fn every_crash_point_is_within_reach_of_a_shorter_pass() {
    let sync = Operation::new(Mutation::Sync, "wal");
    let (recorded, shorter) = (vec![sync.clone(); 16], vec![sync; 7]);
    let points = crash_points(&recorded, &[]);
    let skips = |pass: &[Operation]| {
        Vec::from_iter(points.iter().map(|p| rescaled(p, &recorded, pass).skip))
    };
    assert_eq!(skips(&shorter), [0, 2, 4, 6, 3, 4, 5, 6]);
    // A pass without that operation says nothing about its repeats.
    assert_eq!(skips(&[]), [0, 2, 4, 6, 8, 10, 12, 14]);
}

#[test]
fn the_seed_chooses_the_timing_unless_the_next_fault_follows_at_once() {
    let timings = |name: &str| {
        let steps = name.parse::<ServerList>().unwrap().0;
        let remaining = Vec::from_iter(steps.iter().copied().map(ServerAction::Step));
        Vec::from_iter((0..20).map(|seed| Timing::draw(steps[0], &remaining, seed)))
    };
    assert_eq!(timings("isolate.leader+kill.same"), [Timing::Brief; 20]);
    for name in ["pause.leader+outlast+heal+restart.same", "restart.all"] {
        assert!(timings(name).contains(&Timing::Quiet) && timings(name).contains(&Timing::Busy));
    }

    // The default seed tests what a deposed leader has written alone.
    assert_eq!(
        timings("pause.leader+outlast+heal+restart.same")[0],
        Timing::Quiet
    );
}

#[test]
fn a_few_tries_cover_every_valid_pair_and_each_has_a_name() {
    let pairs =
        |steps: &[ServerStep]| BTreeSet::from_iter(steps.iter().copied().flat_map(tries::pairs));
    for (seed, servers) in (0..).zip([servers(1, false), servers(3, true), servers(5, false)]) {
        let mut lists = plan::lists(&servers, false);
        lists.retain(|list| matches!(list.0[..], [ServerStep::Tries(_)]));
        let planned = Vec::from_iter(
            lists
                .iter()
                .flat_map(|list| list.expanded(&servers, seed).0),
        );
        assert_eq!(pairs(&planned), pairs(&tries::valid(&servers)));
        assert!((12..40).contains(&planned.len()), "{}", planned.len());
        assert_ne!(tries::covering(&servers, 8), tries::covering(&servers, 9));
        for step in tries::valid(&servers) {
            assert_eq!(step.to_string().parse(), Ok(ServerList(vec![step])));
        }
    }
    for wrong in [
        "tries",
        "tries@load+fill",
        "fill+tries@load",
        "kill.follower@load.both.all",
        "isolate.follower@load.all",
        "isolate.follower@load.peer-down",
        "isolate.follower@load.peer-behind",
    ] {
        assert!(wrong.parse::<ServerList>().is_err(), "{wrong}");
    }
}

#[test]
fn the_weakest_majority_has_the_struck_and_the_lagging_servers_but_not_the_leader() {
    for count in 3..=7 {
        let servers = servers(count, true);
        for choices in Choices::all() {
            let Parts {
                lagging,
                victims,
                returning_last,
            } = choices.parts(&servers.replicas, 2, Some(0));
            assert!(count - lagging.len() >= servers.majority() && !lagging.contains(&0));
            assert_eq!(lagging.is_empty(), choices.peers == Peers::Current);
            assert!(
                lagging
                    .iter()
                    .all(|node| !victims.contains(node) && !returning_last.contains(node))
            );
            assert_eq!(returning_last.contains(&0), choices.weakest_first);
            assert_eq!(
                count - returning_last.len() == servers.majority(),
                choices.weakest_first
            );
            assert!(!returning_last.contains(&2));
        }
    }
}

#[test]
fn a_point_on_a_temporary_file_matches_its_next_random_name() {
    let write = |file| Operation::new(Mutation::Write, file);
    let [create, rename] =
        [Mutation::Create, Mutation::Rename].map(|kind| Operation::new(kind, "d/tmpabc"));
    let points = crash_points(&[write("d/log"), create, write("d/tmpabc"), rename], &[]);
    let matches = |at: usize| {
        ["d/tmpxyz", "d/tmp1yz", "d/log", "e/tmpxyz"].map(|file| points[at].matches(&write(file)))
    };
    assert_eq!(matches(2), [true, true, false, false]);
    assert_eq!(matches(0), [false, false, true, false]);
}

fn list(name: &str) -> ServerList {
    name.parse().unwrap()
}

#[test]
fn chains_have_every_list_once_and_their_names_spell_them() {
    for servers in [servers(1, false), servers(3, true), servers(5, false)] {
        let lists = plan::lists(&servers, true);
        let chains = chain::chained(&lists, &servers);
        assert!(chains.len() < lists.len());

        let mut links = Vec::from_iter(chains.iter().flat_map(ServerList::links));
        links.sort_by_key(|link| lists.iter().position(|list| list == link));
        assert_eq!(links, lists);

        for chain in chains.iter().filter(|chain| chain.is_chain()) {
            assert_eq!(&list(&chain.to_string()), chain);
            for link in chain.links() {
                assert_eq!(link.needs_fuse(), chain.needs_fuse());
                assert_eq!(link.replays_log(), chain.replays_log());
                assert!(link.0.iter().all(|step| step.phase().is_none()));
            }
        }
    }
}

#[test]
fn a_service_that_may_lose_writes_gets_no_chains() {
    let mut servers = servers(3, true);
    servers.keeps_writes = false;
    let lists = plan::lists(&servers, false);

    assert_eq!(chain::chained(&lists, &servers), lists);
}

#[test]
fn no_link_follows_a_snapshot_that_a_restart_could_repair() {
    let servers = servers(3, true);
    let received = list("isolate.follower+fill+heal");
    let chains = chain::chained(&plan::lists(&servers, false), &servers);

    assert!(
        chains
            .iter()
            .any(|chain| chain.links().last() == Some(&received))
    );
}

#[test]
fn no_link_follows_a_clock_that_was_set_back() {
    let sets_clock_back = |link: &ServerList| link.has(|fault| fault == ServerFault::ClockAhead);

    for servers in [servers(1, false), servers(3, true), servers(5, false)] {
        for is_thorough in [false, true] {
            let lists = plan::lists(&servers, is_thorough);
            assert!(lists.iter().any(sets_clock_back));

            for chain in chain::chained(&lists, &servers) {
                let mut followed = chain.links().into_iter().rev().skip(1);
                assert!(!followed.any(|link| sets_clock_back(&link)), "{chain}");
            }
        }
    }
}

#[test]
fn a_chain_has_one_warm_up_and_one_last_expiry() {
    use ServerAction::{Audit, AuditExpiry, EndLink, Populate, Step};
    let actions = list("pause.leader+audit+restart.all").actions(true);
    let count = |wanted| actions.iter().filter(|action| **action == wanted).count();

    assert_eq!(
        [Populate, Audit, EndLink, AuditExpiry].map(count),
        [1, 2, 1, 1]
    );
    assert!(ServerAction::rest_of_link(&actions).contains(&Step(ServerStep::Heal)));
}

#[test]
fn a_chain_is_shrunk_by_whole_links() {
    let shorter = list("fill+audit+pause.leader+heal+audit+failover").shorter();

    assert_eq!(
        shorter,
        [
            "pause.leader+heal+audit+failover",
            "fill+audit+failover",
            "fill+audit+pause.leader+heal"
        ]
        .map(list)
    );
}

#[test]
fn invalid_chains_and_storage_faults_are_explained() {
    let too_long = vec!["restart.all"; 17].join("+audit+");
    for (name, expected) in [
        ("audit", "must follow another action"),
        ("kill.leader+audit+restart.same", "must follow a fault"),
        (&too_long, "more than 16 faults"),
        ("damage.follower", "needs the phase load or snapshot"),
        (
            "fail-write.follower@start",
            "only in the phase load or snapshot",
        ),
        ("damage.follower@load.both", "only one server"),
        ("damage.follower@load+kill.leader", "the only action"),
    ] {
        let error = name.parse::<ServerList>().unwrap_err();
        assert!(error.contains(expected), "{name}: {error}");
    }

    assert!(
        servers(1, false)
            .lacks(&list("damage.node0@load"))
            .is_some()
    );
}

#[test]
fn each_frequent_operation_is_made_to_fail() {
    let operations = [
        (Mutation::Sync, "log"),
        (Mutation::Write, "log"),
        (Mutation::Write, "state"),
    ]
    .map(|(kind, file)| Operation::new(kind, file));
    let mut repeated = Vec::from_iter(operations.iter().cycle().take(60).cloned());
    for file in ["meta", "snapshot", "index"] {
        let kinds = [Mutation::Create, Mutation::Write, Mutation::Sync];
        repeated.extend(kinds.map(|kind| Operation::new(kind, file)));
    }
    let points = crash_points(&repeated, &[]);
    let moment: Moment = "load".parse().unwrap();

    for seed in 0..5 {
        let chosen = moment.choose_for(ServerFault::FailWrite, &points, &repeated, seed);
        for operation in &operations {
            assert!(
                chosen
                    .iter()
                    .any(|at| points[*at] == Breakpoint::new(operation.clone(), 0))
            );
        }
    }
}

#[test]
fn a_list_with_crash_points_is_less_simple_than_a_longer_one_without() {
    let plain = list("pause.leader+outlast+heal");

    assert!(plain.complexity() < list("pause.follower@load").complexity());
    assert!(plain.complexity() > list("pause.leader").complexity());
}
