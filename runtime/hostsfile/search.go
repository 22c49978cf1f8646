package hostsfile

import (
	"crypto/sha256"
	"fmt"
	"os"
	"slices"

	"weave.example/weave/internal/util/resolvconf"
	"weave.example/weave/internal/util/textfile"
	"weave.example/weave/runtime"
)

// Search puts a domain before the search domains of a resolv.conf that Docker has written for its default bridge. It leaves all other files
// alone, also one that the user has mounted or changed. Docker tells by a digest whether it may still update the file, so Search renews that.
func Search(path, domain string) error {
	digest := func(text string) string { return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(text))) }
	recorded, _ := os.ReadFile(path + ".hash")
	if info, err := os.Stat(path); recorded == nil || err != nil || info.Size() > resolvconf.MaxSize {
		return nil
	}
	raw, err := os.ReadFile(path)
	was := string(raw)
	conf := resolvconf.Parse(was)
	if err != nil || digest(was) != string(recorded) || len(conf.Search) == 0 || slices.Contains(conf.Servers, runtime.DockerResolver()) ||
		slices.Contains(conf.Search, domain) || slices.Contains(conf.Search, domain+".") {
		return err
	}
	text := runtime.Resolver{Domain: domain}.Merge(was)
	if err := textfile.Overwrite(path, was, text); err != nil {
		return err
	}
	return textfile.Overwrite(path+".hash", string(recorded), digest(text))
}
