#![no_main]

kvorum_fuzz::target!(etcd_wal);
