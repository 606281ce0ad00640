mod compare;
mod failover;

use super::*;

#[test]
fn resolv_conf_is_reloaded_when_it_changes() {
    let (names, file) = (Names::default(), tempfile::NamedTempFile::new().unwrap());
    for domain in ["old.test", "newer.test"] {
        fs::write(&file, format!("nameserver 127.0.0.1\nsearch {domain}\n")).unwrap();
        assert_eq!(names.config(file.path()).search, [domain]);
    }
    let loaded = names.config(file.path());
    assert!(Arc::ptr_eq(&loaded, &names.config(file.path())), "an unchanged file was reloaded");
    fs::write(&file, "").unwrap();
    assert!(Arc::ptr_eq(&loaded, &names.config(file.path())), "a truncated file was used");
}

#[test]
fn ndots_decides_whether_search_domains_come_first() {
    for (host, ndots, expected) in [
        ("db.ns", 5, "db.ns.a.test db.ns.b.test db.ns"),
        ("db.ns", 1, "db.ns db.ns.a.test db.ns.b.test"),
        ("db.ns.", 5, "db.ns"),
    ] {
        let config = DnsConfig::parse(&format!("search a.test b.test\noptions ndots:{ndots}"), "node.c.test");
        assert_eq!(config.candidates(host).join(" "), expected);
    }
    assert_eq!(DnsConfig::parse("", "node.c.test").candidates("db"), ["db.c.test", "db"]);
}

#[tokio::test]
async fn reserved_names_need_no_server() {
    let (hosts, config) = (Hosts::default(), DnsConfig { servers: Vec::new(), ..DnsConfig::parse("", "") });
    assert!(resolve(&hosts, &config, "db.LocalHost.").await.unwrap().iter().all(IpAddr::is_loopback));
}

#[test]
fn the_hosts_file_names_an_address() {
    let hosts = Hosts::parse("10.0.0.1 A.test. b # c\n10.0.0.2 d");
    assert_eq!(hosts.names([10, 0, 0, 1].into()), ["a.test", "b"]);
}
