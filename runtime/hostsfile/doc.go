// Package hostsfile updates the /etc/hosts of a running container. The daemon and the OCI hook both use it.
package hostsfile
