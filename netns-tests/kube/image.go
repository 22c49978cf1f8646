package kube

import (
	"os"

	"weave.example/weave/netns-tests/lab"
)

// ImageName is the image of the test pods. BusyboxName is the same busybox image under the name that the manual uses. PauseName is the
// image of the process that holds a pod's namespaces.
const (
	ImageName   = "docker.io/library/weave-test:1"
	BusyboxName = "docker.io/library/busybox:1.36"
	PauseName   = "docker.io/library/weave-pause:1"
)

// WriteImages writes the three images to one archive.
func WriteImages(file string) error {
	all, err := lab.Archive(map[string][]string{ImageName: {"sh"}, BusyboxName: {"sh"}, PauseName: {"sleep", "1000000"}})
	if err != nil {
		return err
	}
	return os.WriteFile(file, all, 0o644)
}
