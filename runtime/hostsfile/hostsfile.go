package hostsfile

import (
	"os"

	"weave.example/weave/internal/util/textfile"
	"weave.example/weave/runtime"
)

// Write merges h into a container's /etc/hosts. It keeps the file's inode, which the container has mounted.
func Write(path string, h runtime.Hosts) error {
	was, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	text, err := h.Merge(textfile.Lenient(was))
	if err != nil || text == string(was) {
		return err
	}
	return textfile.Overwrite(path, string(was), text)
}

// Save returns a function that gives a file its present text again, as far as that is possible.
func Save(path string) (restore func()) {
	was, unread := os.ReadFile(path)
	return func() {
		if now, err := os.ReadFile(path); unread == nil && err == nil {
			_ = textfile.Overwrite(path, string(now), string(was))
		}
	}
}
