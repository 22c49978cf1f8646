package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// debian is a Debian kernel that scripts/debian-kernel.sh has unpacked.
type debian struct {
	modules string // the directory with its modules and its image
}

// findDebian finds the kernel below dir.
func findDebian(dir string) (debian, error) {
	found, _ := filepath.Glob(filepath.Join(dir, "lib/modules/*/vmlinuz"))
	if len(found) == 0 {
		return debian{}, fmt.Errorf("%s has no kernel: name a directory that scripts/debian-kernel.sh prints", dir)
	}
	modules, err := filepath.Abs(filepath.Dir(found[0]))
	return debian{modules}, err
}

// guest returns the command that boots the kernel in qemu. qemu emulates the processor, which is slow but needs no hardware support.
func (d debian) guest(o options, share string) (*exec.Cmd, error) {
	initrd := filepath.Join(share, "initrd")
	if err := d.writeInitrd(initrd); err != nil {
		return nil, fmt.Errorf("make the initial ramdisk: %w", err)
	}
	line := "console=ttyS0 quiet panic=-1 cryptomgr.notests share=" + share + " modules=" + filepath.Dir(d.modules)
	processors := []string{"-accel", "tcg,thread=multi", "-smp", "2"}
	if o.count {
		line += " mitigations=off init_on_alloc=0 tsc=reliable"
		processors = []string{"-accel", "tcg,thread=single", "-icount", "shift=0,sleep=on"}
	}
	shared := func(path, tag, more string) []string {
		return []string{"-virtfs", "local,path=" + path + ",mount_tag=" + tag + ",security_model=none,multidevs=remap" + more}
	}
	args := append(processors, "-cpu", "max", "-m", o.memory, "-nographic", "-no-reboot", "-nodefaults", "-serial", "stdio",
		"-kernel", filepath.Join(d.modules, "vmlinuz"), "-initrd", initrd, "-append", line, "-device", "virtio-rng-pci")
	args = append(append(args, shared("/", "root", ",readonly=on")...), shared(share, "share", "")...)
	return exec.Command("qemu-system-x86_64", args...), nil
}

// writeInitrd writes the initramfs that mounts the machine's files. It contains this program as init (see initrd.go) and kernel modules.
func (d debian) writeInitrd(path string) error {
	program, err := os.ReadFile("/proc/self/exe") // static, because it imports no package that uses cgo
	if err != nil {
		return err
	}
	var packed bytes.Buffer
	archive := &cpio{out: &packed}
	archive.add("init", 0o100755, program)
	for _, dir := range []string{"proc", "sys", "dev", "lower", "memory", "modules"} {
		archive.add(dir, 0o40755, nil)
	}
	modules, err := d.needed("virtio_pci", "9pnet_virtio", "9p", "overlay", "virtio_rng")
	if err != nil {
		return err
	}
	for i, file := range modules {
		content, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		archive.add(fmt.Sprintf("modules/%03d.ko", i), 0o100644, content)
	}
	archive.end()
	if archive.err != nil {
		return archive.err
	}
	return os.WriteFile(path, packed.Bytes(), 0o644)
}

// needed returns the files of the named modules and their dependencies, in load order.
func (d debian) needed(names ...string) ([]string, error) {
	text, err := os.ReadFile(filepath.Join(d.modules, "modules.dep"))
	if err != nil {
		return nil, err
	}
	var out []string
	seen := map[string]bool{}
	for _, name := range names {
		for line := range strings.Lines(string(text)) {
			file, on, _ := strings.Cut(strings.TrimSpace(line), ":")
			if filepath.Base(file) != name+".ko" {
				continue
			}
			all := append([]string{file}, strings.Fields(on)...)
			for _, a := range slices.Backward(all) { // modules.dep lists the deepest dependency last
				if !seen[a] {
					out = append(out, filepath.Join(d.modules, a))
				}
				seen[a] = true
			}
		}
	}
	return out, nil
}
