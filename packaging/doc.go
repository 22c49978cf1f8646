// Package packaging holds the files that packages install beside the program: systemd units, a configuration file and the install and
// removal scripts. install.sh installs the same files without a package manager.
//
// scripts/stage.sh collects these files and the program in one directory, and scripts/packages.sh builds packages from it. The package has
// no Go code. Its tests install into a temporary directory and check the result; scripts/test-packages.sh installs on hosts with systemd.
package packaging
