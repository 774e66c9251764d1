// Package systemdtest tests the Debian package and its Ansible playbook under systemd. Run it with `make test-systemd`.
//
// Each node is a container of systemd-nspawn on a host of a kclient.Lab. It boots this machine's
// systemd as its first process, with an /etc and a /var of its own, so it starts none of this
// machine's services. The client is a kclient.Guest. The tests have the build tag systemd.
//
// A container has no block devices. Its disks are bind mounts in /etc/fstab, so the mount of a missing
// disk fails at once, where that of a real one would first wait for its device.
package systemdtest
