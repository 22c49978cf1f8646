package cli

import (
	"context"
	"os"
	"os/exec"
	"regexp"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
)

// remoteAdmit is the command that ssh runs. Without a login, a user's own programs may be missing from PATH.
const remoteAdmit = `sh -c 'PATH="$PATH:$HOME/.local/bin:$HOME/bin:$HOME/go/bin"; exec weave admit -'`

// maxSecret limits what admit reads, in bytes.
const maxSecret = 1024

func hasSecret(p api.Pairing) bool { return p.Secret != "" }

// pair gets this host admitted at the targets that have another password, and returns how far it is with each. On a terminal it tries the
// user's ssh. For the other targets it prints the command to run there.
func (inv *invocation) pair(ctx context.Context, targets []string) []api.Pairing {
	look := func() []api.Pairing {
		all, _ := client.Call(context.WithoutCancel(ctx), inv.Client(), api.GetPairings, api.Targets{Peers: targets}) // the daemon may have stopped
		return all
	}
	all := look()
	for i := range all {
		if i >= len(all) || !hasSecret(all[i]) {
			continue
		}
		if !inv.canAsk() || !inv.admitBySSH(ctx, all[i]) {
			break
		}
		_ = client.Do(ctx, inv.Client(), api.Connect, api.Targets{Peers: []string{all[i].Target}}) // it waits, and warns
		all = look()
	}
	command := "weave admit "
	if os.Geteuid() == 0 && os.Getenv("SUDO_USER") != "" {
		command = "sudo " + command
	}
	for _, p := range all {
		if hasSecret(p) {
			inv.Warn("%s does not accept this host's password yet. This host keeps trying, but never joins another user's daemon. "+
				"Once your own runs there, admit this host with it:\n  %s", p.Target, command+p.Secret)
		}
	}
	return all
}

// admitBySSH runs `weave admit` at a target, and reports whether that has succeeded. The secret is on no command line.
func (inv *invocation) admitBySSH(ctx context.Context, p api.Pairing) bool {
	host, _, _ := api.ParseTarget(p.Target) // the daemon has checked it
	ssh := exec.CommandContext(ctx, "ssh", "-T", "-o", "ConnectTimeout=5", "--", host, remoteAdmit)
	if ssh.Err != nil {
		return false
	}
	inv.Say("Trying your ssh to " + host + ", to admit this host there. Ctrl-C prints the command instead.")
	ssh.Stdin = strings.NewReader(p.Secret + "\n")
	said, err := ssh.CombinedOutput() // prompts use the terminal
	for line := range strings.Lines(string(said)) {
		inv.Say(host + ": " + strings.TrimSpace(line))
	}
	return err == nil
}

// sayConnected tells a user at a terminal which targets are connected.
func (inv *invocation) sayConnected(all []api.Pairing) error {
	var text string
	for _, p := range all {
		switch {
		case !inv.OnTerminal(), hasSecret(p):
		case p.Connected:
			text += "Connected to " + p.Target + ".\n"
		default:
			text += "Not connected to " + p.Target + ". Repeat this command once the cause is gone.\n"
		}
	}
	return inv.Print(text, nil)
}

// isPairing reports whether an argument of admit stands for a secret, which may be cut short.
func isPairing(word string) bool {
	return regexp.MustCompile(`(?i)^(-|(host|network)-(any|root|user|[0-9a-f]{4})-\w{8,})$`).MatchString(word)
}

// admitSecret admits the host that has printed a secret. "-" stands for one on standard input, whose sender sees the outcome itself.
func (inv *invocation) admitSecret(ctx context.Context, secret string) error {
	q := api.AdmitRequest{Secret: secret, Wait: secret != "-"}
	if !q.Wait {
		text, err := readText(ctx, secret, maxSecret)
		if err != nil {
			return err
		}
		q.Secret = strings.TrimSpace(text)
	}
	err := client.Do(ctx, inv.Client(), api.AdmitSecret, q)
	if err != nil || !inv.OnTerminal() {
		return err
	}
	return inv.Print("The other host is admitted. 'weave hosts' shows it.\n", nil)
}
