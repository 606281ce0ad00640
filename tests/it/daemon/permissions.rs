//! The error of a member that cannot write to its directories.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::member::Member;
use rustix::process::{getegid, geteuid};

use super::{LIMIT, single, wrap};

/// Starts the member while `path` has this mode, and returns its last error.
async fn fail_with_mode(member: &mut Member, path: &Path, mode: u32) -> String {
    let original = fs::metadata(path).unwrap().permissions();
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
    member.start();
    assert_eq!(member.wait_for_exit().await.code(), Some(1));
    fs::set_permissions(path, original).unwrap();
    member.log_text().lines().rfind(|line| line.contains("member failed")).unwrap().to_owned()
}

#[test]
fn an_unwritable_directory_is_reported_with_the_user_id_and_the_fix() {
    kvorum_test(LIMIT, async |ctx| {
        let volume = ctx.dir().join("volume");
        let wal = volume.join("wal");
        let mut member = single(ctx, &[&format!("--wal-dir={}", wal.display())]);
        if geteuid().is_root() {
            // Without its capabilities, root is bound by file modes too.
            wrap(&mut member, &["setpriv", "--bounding-set=-all", "--inh-caps=-all"]);
        }
        let data = member.data_dir.clone();
        fs::create_dir_all(&data).unwrap();
        fs::create_dir(&volume).unwrap();
        let user = geteuid().as_raw();
        let assert_advice = |error: String, denied: &Path, directory: &Path| {
            let problem = format!("user ID {user} cannot write to {}.", denied.display());
            let fix = format!("chown -R {user}:{} {}`", getegid().as_raw(), directory.display());
            assert!(error.contains(&problem) && error.contains(&fix), "{error}");
        };
        assert_advice(fail_with_mode(&mut member, &data, 0o500).await, &data, &data);
        assert_advice(fail_with_mode(&mut member, &volume, 0o500).await, &volume, &wal);

        member.start();
        member.ready().await;
        member.stop().await;
        let lock = data.join("lock");
        assert_advice(fail_with_mode(&mut member, &lock, 0o400).await, &lock, &data);

        let logs = ctx.dir().join("audit");
        fs::create_dir(&logs).unwrap();
        member.flags.push(format!("--kvorum-audit-log={}/log", logs.display()));
        let unrelated = fail_with_mode(&mut member, &logs, 0o500).await;
        assert!(unrelated.contains("Permission denied") && !unrelated.contains("chown"), "{unrelated}");
    });
}
