//! Tests that this release and later ones can open the data directories and backups of every
//! released format.

use std::path::Path;
use std::process::Command;

use raftlock::format::FORMAT;
use raftlock_client::Api;

use crate::common::{PATIENCE, Server, eventually, scratch, wait};

fn raftlock(dir: &Path, release: u32, arguments: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_raftlock"));
    command.args(arguments.split(' ')).current_dir(dir);
    command.env("RAFTLOCK_TEST_FORMAT", release.to_string());
    command
}

/// Serves the directory `data`, and asserts that it has every grant that the file `tokens` lists.
async fn assert_opens(dir: &Path, release: u32, data: &str, tokens: &str) {
    let serve = format!("serve --listen=127.0.0.1:0 --groups=2 --data={data}");
    let node = Server::run(&mut raftlock(dir, release, &serve));
    let api = Api::new(&[node.url()], PATIENCE).unwrap();
    let grants = std::fs::read_to_string(dir.join(tokens)).unwrap();
    assert!(grants.lines().count() >= 10);
    for (lock, token) in grants.lines().map(|line| line.split_once(' ').unwrap()) {
        let token: u64 = token.parse().unwrap();
        let check = async || api.check(lock, token).await.ok();
        assert!(
            eventually("the node responds", check).await,
            "{lock} is lost"
        );

        api.break_lock(lock, Some(token), "test")
            .await
            .result()
            .unwrap();
        let opened = api.create_session(60_000, "test", Some(lock)).await;
        let session = opened.result().unwrap().session;
        let grant = api.acquire(lock, &session, &wait(20_000)).await;
        assert!(
            grant.result().unwrap().token > token,
            "{lock}'s token went back"
        );
    }
    let upgrade = format!("upgrade --endpoints={}", node.addr);
    let upgraded = raftlock(dir, release, &upgrade).output().unwrap();
    let printed = String::from_utf8_lossy(&upgraded.stdout);
    assert!(
        printed.contains(&format!("format {release}")),
        "{upgraded:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_and_backups_of_every_released_format_open() {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
    for format in 3..=FORMAT {
        for release in [FORMAT, FORMAT + 3] {
            let dir = scratch();
            let dir = dir.path();
            let archive = fixtures.join(format!("format-{format}.tar.gz"));
            let unpacked = Command::new("tar")
                .arg("xzf")
                .arg(&archive)
                .current_dir(dir)
                .status();
            assert!(unpacked.unwrap().success(), "{}", archive.display());
            assert_opens(dir, release, "data", "data.tokens").await;

            let restore = "restore backup --data=restored --restore-epoch=1";
            let restored = raftlock(dir, release, restore).output().unwrap();
            assert!(restored.status.success(), "{restored:?}");
            assert_opens(dir, release, "restored", "backup.tokens").await;
        }
    }
}
