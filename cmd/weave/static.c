//go:build cgo && !race && !msan && !asan

// Even in a static program, glibc's name service loads shared libraries, and crashes if they are of another version. These functions
// replace those that the packages net and os/user call. Like a build without cgo, they read only /etc/passwd and /etc/group.

#define _GNU_SOURCE
#include <errno.h>
#include <grp.h>
#include <netdb.h>
#include <pwd.h>
#include <stdio.h>
#include <string.h>

#ifdef __GLIBC__

// FIND returns from its function with the first entry of a file that matches.
#define FIND(path, next, matches) \
	*found = NULL; \
	FILE *file = fopen(path, "re"); \
	if (file == NULL) \
		return errno; \
	int err; \
	while ((err = next(file, entry, buf, size, found)) == 0 && !(matches)) { \
	} \
	fclose(file); \
	return err == ENOENT ? 0 : err

int getpwuid_r(uid_t uid, struct passwd *entry, char *buf, size_t size, struct passwd **found) {
	FIND("/etc/passwd", fgetpwent_r, entry->pw_uid == uid);
}

int getpwnam_r(const char *name, struct passwd *entry, char *buf, size_t size, struct passwd **found) {
	FIND("/etc/passwd", fgetpwent_r, strcmp(entry->pw_name, name) == 0);
}

int getgrgid_r(gid_t gid, struct group *entry, char *buf, size_t size, struct group **found) {
	FIND("/etc/group", fgetgrent_r, entry->gr_gid == gid);
}

int getgrnam_r(const char *name, struct group *entry, char *buf, size_t size, struct group **found) {
	FIND("/etc/group", fgetgrent_r, strcmp(entry->gr_name, name) == 0);
}

// getgrouplist fails. The program never lists a user's groups.
int getgrouplist(const char *user, gid_t group, gid_t *groups, int *count) {
	*count = 0;
	return -1;
}

// getaddrinfo fails. The setting netdns=go in static.go selects Go's resolver.
int getaddrinfo(const char *node, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
	return EAI_FAIL;
}

void freeaddrinfo(struct addrinfo *found) {}

#endif
