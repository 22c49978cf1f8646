package cluster

import (
	"crypto/rand"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"weave.example/weave/peer"
)

// Daemons that have the same home are one user's, and pair by themselves. The one that dials writes its secret into a private file there,
// which the other reads. The file lasts for one attempt, so no backup or image of the home admits anybody. After a space it has the
// config.Config.Project that may use the secret, or anyDaemon.

const homePrefix = ".weave-pairing-"

// ownHome returns the home directory, or "" if it is not this user's.
func ownHome() string {
	home := os.Getenv("HOME")
	if info, err := os.Stat(home); err != nil || !isOwn(info) {
		return ""
	}
	return home
}

func isOwn(info fs.FileInfo) bool { return int(info.Sys().(*syscall.Stat_t).Uid) == os.Geteuid() }

// atHome calls use with a new key that the user's daemons of a project accept meanwhile. It does nothing if the home cannot be written.
func atHome(project string, use func(psk [32]byte)) {
	home := ownHome()
	made, err := peer.NewInvitation(rand.Reader, nil)
	if home == "" || err != nil {
		return
	}
	path := filepath.Join(home, homePrefix+rand.Text())
	defer os.Remove(path)
	if os.WriteFile(path, []byte(made.Secret+" "+project), 0o600) == nil {
		use(made.PSK())
	}
}

// homeKeys returns the keys of the daemons that are in atHome for a project.
func homeKeys(project string) (psks [][32]byte) {
	home := ownHome()
	entries, _ := os.ReadDir(home) // there may be no home
	for _, entry := range entries {
		if !strings.HasPrefix(entry.Name(), homePrefix) {
			continue
		}
		info, err := entry.Info()
		if err != nil || !isOwn(info) || info.Mode() != 0o600 {
			continue
		}
		text, _ := os.ReadFile(filepath.Join(home, entry.Name())) // the attempt may be over
		secret, meant, _ := strings.Cut(string(text), " ")
		if peer.IsInvitationSecret(secret) && (meant == project || meant == anyDaemon) {
			psks = append(psks, peer.Invitation{Secret: secret}.PSK())
		}
	}
	return psks
}
