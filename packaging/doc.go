// Package packaging holds the files that packages install beside the program: systemd units, a configuration file and the install and
// removal scripts. install.sh installs the same files without a package manager.
//
// scripts/stage.sh collects these files and the program in one directory, and scripts/packages.sh builds packages from it. The program
// embeds the units. The tests install into a temporary directory and check the result; scripts/test-packages.sh installs on hosts with systemd.
package packaging

import "embed"

// Units holds the units in systemd/system and systemd/user. They name the program @bindir@/weave.
//
//go:embed systemd
var Units embed.FS
