package main

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
)

// umlModules is where Debian's package installs kernel modules, in one directory per version.
const umlModules = "/usr/lib/uml/modules"

// umlGuest returns the command that boots User Mode Linux. The kernel uses the machine's root file system, and runs init.sh from the shared
// directory as init.
func umlGuest(o options, share string) (*exec.Cmd, error) {
	kernel, err := exec.LookPath("linux.uml")
	if err != nil {
		return nil, errors.New("no linux.uml: scripts/tools.sh linux.uml installs it (as root)")
	}
	overlay, _ := filepath.Glob(filepath.Join(umlModules, "*/kernel/fs/overlayfs/overlay.ko"))
	if len(overlay) == 0 {
		return nil, fmt.Errorf("no modules in %s: the package user-mode-linux has them", umlModules)
	}
	return exec.Command(kernel, "mem="+o.memory, "root=/dev/root", "rootfstype=hostfs", "rootflags=/", "ro",
		"init="+filepath.Join(share, "init"), "share="+share, "modules="+umlModules, "overlay="+overlay[len(overlay)-1],
		"quiet", "con=null", "con0=null,fd:1", "con1=null", "panic=-1"), nil // a kernel panic ends the guest
}
