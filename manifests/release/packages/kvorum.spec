# Packages the stripped programs. dist.sh defines package_version and puts the files into the source directory.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
%global _buildhost localhost
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1

Name: kvorum
Version: %{package_version}
Release: 1
Summary: Replicated key-value store that replaces etcd
License: Apache-2.0
AutoReqProv: no
Requires(post): /usr/sbin/useradd

%description
Kvorum serves etcd's v3 API and takes etcd's flags. This package has the server and kvorumctl.

%install
cd %{_sourcedir}
install -D -m 755 -t %{buildroot}/usr/bin kvorum kvorumctl
install -D -m 644 -t %{buildroot}/usr/lib/systemd/system kvorum.service kvorum-archive.service kvorum-backup.service kvorum-backup.timer
install -D -m 644 kvorum.env %{buildroot}/etc/default/kvorum
install -D -m 600 kvorum-backup.env %{buildroot}/etc/default/kvorum-backup
install -D -m 644 -t %{buildroot}/usr/share/doc/kvorum install-on-hosts.md LICENSE

%post -f %{_sourcedir}/after-install.sh

%preun -f %{_sourcedir}/before-remove.sh

%files
/usr/bin/kvorum
/usr/bin/kvorumctl
/usr/lib/systemd/system/kvorum.service
/usr/lib/systemd/system/kvorum-archive.service
/usr/lib/systemd/system/kvorum-backup.service
/usr/lib/systemd/system/kvorum-backup.timer
%config(noreplace) /etc/default/kvorum
%config(noreplace) /etc/default/kvorum-backup
%doc /usr/share/doc/kvorum
