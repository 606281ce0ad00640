//! Snapshots in etcd's format, checked against real etcd, etcdctl and etcdutl.

mod convert;
mod convert_check;
mod etcd_dir;
mod fixture;
mod restore;
mod save;
