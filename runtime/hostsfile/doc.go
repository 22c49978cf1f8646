// Package hostsfile updates the /etc/hosts and the search domains of a running container. The daemon and the OCI hook both use it.
package hostsfile
