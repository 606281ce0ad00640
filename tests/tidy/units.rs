//! The packaged systemd units.

use crate::source;

/// Otherwise a member whose disk is mounted late would start on an empty directory.
#[test]
fn the_server_waits_for_the_mount_of_its_data_directory() {
    let unit =
        std::fs::read_to_string(source::root().join("manifests/release/packages/kvorum.service")).unwrap();
    let setting = |prefix: &str| unit.lines().find_map(|line| line.strip_prefix(prefix));
    let data_directory = setting("Environment=ETCD_DATA_DIR=").expect("the unit sets the data directory");
    assert_eq!(setting("RequiresMountsFor="), Some(data_directory));
}
