package check

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"weave.example/weave/runtime/netlink/netns"
)

// nftTime limits the calls of nft. A policy may have thousands of rules.
const nftTime = 20 * time.Second

// savedRules warns if this host's nft cannot read what it prints of weave's tables; see nft.Unsaved. A firewall that is saved with them
// would not load at the next boot.
func savedRules(ctx context.Context, asked Options) []Finding {
	if !asked.Root || !asked.Running {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, nftTime)
	defer cancel()
	tables, _ := exec.CommandContext(ctx, "nft", "list", "tables").Output() // without nft, nobody saves its output
	var saved []byte
	for line := range strings.Lines(string(tables)) {
		if words := strings.Fields(line); len(words) == 3 && strings.HasPrefix(words[2], "weave") {
			text, _ := exec.CommandContext(ctx, "nft", "--terse", "list", "table", words[1], words[2]).Output() // it may have gone
			saved = append(saved, text...)
		}
	}
	if len(saved) == 0 {
		return nil
	}
	scratch, err := netns.New()
	if err != nil {
		return nil // the check of the kernel reports that
	}
	defer scratch.Close()
	var complaint bytes.Buffer
	load := exec.CommandContext(ctx, "nft", "--file", "-")
	load.Stdin = bytes.NewReader(saved)
	load.Stderr = &complaint
	if scratch.Do(load.Run) == nil || ctx.Err() != nil {
		return nil
	}
	first, _, _ := strings.Cut(complaint.String(), "\n")
	return warning("saved rules", fmt.Sprintf("nft cannot read what it prints of weave's tables (%.200s): "+
		"leave them out of a file that is loaded at boot, or none of its rules will load", first))
}
