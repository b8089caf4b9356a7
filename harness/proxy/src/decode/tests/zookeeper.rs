use super::{LOCK, Turn, check, client, server};

fn int(value: i32) -> Vec<u8> {
    value.to_be_bytes().to_vec()
}

fn string(bytes: impl AsRef<[u8]>) -> Vec<u8> {
    [&int(bytes.as_ref().len() as i32), bytes.as_ref()].concat()
}

fn request(xid: i32, code: i32, fields: &[Vec<u8>]) -> Turn {
    client(string([int(xid), int(code), fields.concat()].concat()))
}

fn reply(xid: i32, error: i32, fields: &[Vec<u8>]) -> Turn {
    server(string(
        [int(xid), vec![0; 8], int(error), fields.concat()].concat(),
    ))
}

#[track_caller]
fn check_session(turns: &[Turn], expected: &[&str]) {
    let password = string("session password");
    let connect = [
        client(string([vec![0; 24], password.clone(), vec![0]].concat())),
        server(string([int(0), int(4000), vec![1; 8], password].concat())),
    ];
    check(
        &[&connect, turns].concat(),
        &[&["1 handshake [connect] connect", "1 -> OK"], expected].concat(),
    );
}

#[test]
fn a_session_password_may_have_any_length_up_to_16() {
    for length in 0..=16 {
        let connect = [vec![0; 24], string(vec![0; length]), vec![0]].concat();
        check(
            &[client(string(connect))],
            &["1 handshake [connect] connect"],
        );
    }
}

#[test]
fn the_lock_recipe_is_decoded_without_credentials() {
    let node = format!("/{LOCK}/0123456789abcdef0123-lock-");
    let created = string(format!("{node}0000000007"));
    check_session(
        &[
            request(-4, 100, &[int(0), string("digest"), string("me:pw")]),
            reply(-4, 0, &[]),
            request(
                1,
                1,
                &[
                    string(&node),
                    string("A"),
                    int(1),
                    int(31),
                    string("digest"),
                    string("me:pw"),
                    int(3),
                ],
            ),
            request(-2, 11, &[]),
            reply(-2, 0, &[]),
            reply(1, 0, std::slice::from_ref(&created)),
            request(2, 12, &[string("/l"), vec![1]]),
            reply(2, 0, &[int(2), string("a"), string("b")]),
            reply(-1, 0, &[int(2), int(3), created]),
            request(3, 2, &[string("/l/a"), int(-1)]),
            reply(3, -101, &[]),
        ],
        &[
            "2 handshake [auth] auth",
            "2 -> OK",
            "3 [create] create /LOCK/…abcdef0123-lock- \"A\" ephemeral sequential",
            "4 keepalive [ping] ping",
            "4 -> OK",
            "3 -> …-lock-0000000007",
            "5 [getChildren] getChildren /l watch",
            "5 -> [a, b]",
            "* -> NodeDeleted /LOCK/…-lock-0000000007",
            "6 [delete] delete /l/a",
            "6 -> NoNode",
        ],
    );
}

#[test]
fn only_a_sync_of_the_root_is_a_keepalive() {
    check_session(
        &[
            request(1, 9, &[string("/")]),
            request(2, 9, &[string("/l")]),
        ],
        &["2 keepalive [sync] sync /", "3 [sync] sync /l"],
    );
}

#[test]
fn a_multi_shows_its_parts_and_its_error() {
    let part = |code, done| [int(code), vec![done], int(-1)].concat();
    check_session(
        &[
            request(
                1,
                14,
                &[
                    part(13, 0),
                    string("/a"),
                    int(4),
                    part(5, 0),
                    string("/b"),
                    string("x"),
                    int(-1),
                    part(-1, 1),
                ],
            ),
            reply(
                1,
                0,
                &[part(-1, 0), int(0), part(-1, 0), int(-103), part(-1, 1)],
            ),
        ],
        &[
            "2 [multi] multi check /a version=4 setData /b \"x\"",
            "2 -> BadVersion",
        ],
    );
}

#[test]
fn a_long_node_name_is_masked_before_it_is_cut() {
    let secret = "Zk-5d41402abc4b2a76b9719d911017c592";
    fencepost_secrets::passwords::learn("password", &secret.into());
    let delete = request(1, 2, &[string(format!("/a/{secret}")), int(4)]);
    check_session(&[delete], &["2 [delete] delete /a/*** version=4"]);
}
