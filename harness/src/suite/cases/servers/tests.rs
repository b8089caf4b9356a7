#![allow(clippy::unwrap_used)]

use super::*;

fn servers(replicas: usize, has_leader: bool) -> Servers {
    Servers {
        nodes: replicas,
        replicas: (0..replicas).collect(),
        has_leader,
        can_transfer: has_leader,
        ..Servers::default()
    }
}

fn names(servers: &Servers) -> Vec<String> {
    let lists = plan::lists(servers, false);
    lists.iter().map(ServerList::to_string).collect()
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
            r#"action 2, "heal.all", takes no role"#,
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
    servers.impossible = vec![(ServerFault::Stall, "needs FUSE".into())];
    let lacks = |name: &str| servers.lacks(&name.parse().unwrap());
    assert_eq!(lacks("stall.leader").unwrap(), "`stall` needs FUSE");
    let is_unknown = |name: &str| servers.unknown_server(&name.parse().unwrap()).is_some();
    assert!(is_unknown("kill.node3") && !is_unknown("kill.node2"));
}
