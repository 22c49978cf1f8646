package kube

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"weave.example/weave/netns-tests/lab"
)

// keepInterval is well below the time between a container's start and the removal of its log.
const keepInterval = 100 * time.Millisecond

// keptSuffix ends the names of the links that keepLogs makes.
const keptSuffix = ".kept"

// keepLogs calls linkLogs until Close.
func (c *Cluster) keepLogs() {
	for {
		select {
		case <-c.closing:
			return
		case <-time.After(keepInterval):
			c.linkLogs()
		}
	}
}

// linkLogs makes a hard link to the log of each container of weave, because the kubelet removes those of deleted pods and of all but the
// last restart. The link's name has the node, the pod and the number of the restart.
func (c *Cluster) linkLogs() {
	logs, _ := filepath.Glob(c.dir + "/node*/var/log/pods/kube-system_weave-*/*/*.log")
	for _, log := range logs {
		name := strings.NewReplacer(c.dir+"/", "", "/var/log/pods/", "_", "/", "_").Replace(log)
		_ = os.Link(log, filepath.Join(c.dir, name+keptSuffix)) // fails for a log that has its link
	}
}

// criPrefix matches what a container runtime writes before each line of a log: the time, the stream and a tag.
var criPrefix = regexp.MustCompile(`(?m)^\S+ std(out|err) [FP] `)

// crashes returns an error that quotes each line in which a container of weave has reported a race, a panic or a fatal error.
func (c *Cluster) crashes() error {
	c.linkLogs()
	logs, _ := filepath.Glob(c.dir + "/*" + keptSuffix)
	if len(logs) == 0 {
		return errors.New("found no log of a pod of weave")
	}
	var errs []error
	for _, log := range logs {
		text, err := os.ReadFile(log)
		errs = append(errs, err)
		for _, report := range lab.Crashes(criPrefix.ReplaceAllString(string(text), "")) {
			errs = append(errs, fmt.Errorf("a pod crashed, see %s: %s", strings.TrimSuffix(filepath.Base(log), keptSuffix), report))
		}
	}
	return errors.Join(errs...)
}
