package podman

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	podmanssh "go.podman.io/common/pkg/ssh"
	"go.podman.io/storage/pkg/homedir"
	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"
	"golang.org/x/crypto/ssh/knownhosts"

	"weave.example/weave/internal/util/textfile"
	"weave.example/weave/runtime/enginelist"
)

// sshDialer reaches the service's socket through an ssh server. Each socket has its own ssh connection, so the HTTP transport's
// handling of idle and broken sockets also covers ssh.
type sshDialer struct {
	url  *url.URL
	addr string // host:port
}

// newSSHDialer parses an ssh:// endpoint. Its errors do not quote the endpoint, which may contain a password.
func newSSHDialer(endpoint string) (*sshDialer, error) {
	u, err := url.Parse(endpoint)
	if err != nil || u.User.Username() == "" || u.Hostname() == "" || len(u.Path) < 2 {
		return nil, errors.New("an ssh endpoint should be ssh://user@host[:port]/path/of/the.sock")
	}
	if _, set := u.User.Password(); set {
		return nil, errors.New("a password in an ssh endpoint would show in status and logs: use CONTAINER_SSHKEY or ssh-agent")
	}
	return &sshDialer{url: u, addr: net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "22"))}, nil
}

// tunnel is a forwarded socket that closes its ssh connection too.
type tunnel struct {
	net.Conn
	client *ssh.Client
}

func (t tunnel) Close() error { return t.client.Close() }

func (d *sshDialer) dial(ctx context.Context, _, _ string) (conn net.Conn, err error) {
	err = d.login(ctx, func(client *ssh.Client) error {
		socket, err := client.Dial("unix", d.url.Path)
		if err != nil {
			return fmt.Errorf("open %s: %w", d.url.Path, err)
		}
		conn = tunnel{socket, client}
		return nil
	})
	return conn, err
}

// checkSameHost returns an error unless the server's processes have this process's kernel and pid namespace. Containers are attached
// by their pids, and a pid from another host would select an unrelated process here.
func (d *sshDialer) checkSameHost(ctx context.Context) error {
	const bootFile, pidLink = "/proc/sys/kernel/random/boot_id", "/proc/self/ns/pid"
	boot, errBoot := os.ReadFile(bootFile)
	pids, errPIDs := os.Readlink(pidLink)
	if err := cmp.Or(errBoot, errPIDs); err != nil {
		return fmt.Errorf("identify this host: %w", err)
	}
	return d.login(ctx, func(client *ssh.Client) error {
		defer client.Close()
		out, err := podmanssh.ExecRemoteCommand(client, "cat "+bootFile+"; readlink "+pidLink)
		if err != nil {
			return fmt.Errorf("check that Podman runs on this host: %w", err)
		}
		if !strings.Contains(string(out), string(boot)+pids) {
			return errors.New("this Podman runs on another host, whose containers cannot be attached from here: launch weave on that host")
		}
		return nil
	})
}

// login logs in and calls use. It closes the connection if either fails, or if ctx ends or DialTimeout passes first.
func (d *sshDialer) login(ctx context.Context, use func(*ssh.Client) error) error {
	ctx, cancel := context.WithTimeout(ctx, enginelist.DialTimeout)
	defer cancel()
	config, err := d.config(ctx)
	if err == nil {
		err = d.attempt(ctx, config, use)
	}
	if mismatch, ok := errors.AsType[*knownhosts.KeyError](err); ok {
		// A server has keys of several types. known_hosts may list only some, and not the one that was negotiated.
		for _, known := range mismatch.Want {
			if known.Key.Type() == ssh.KeyAlgoRSA {
				config.HostKeyAlgorithms = append(config.HostKeyAlgorithms, ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256)
			} else {
				config.HostKeyAlgorithms = append(config.HostKeyAlgorithms, known.Key.Type())
			}
		}
		err = d.attempt(ctx, config, use)
		_, differs := errors.AsType[*knownhosts.KeyError](err)
		if _, lacks := errors.AsType[*ssh.AlgorithmNegotiationError](err); differs || lacks {
			err = fmt.Errorf("the host key differs from the one in %s, line %d", mismatch.Want[0].Filename, mismatch.Want[0].Line)
		}
	}
	if err != nil {
		return fmt.Errorf("ssh %s: %w", d.addr, cmp.Or(ctx.Err(), err))
	}
	return nil
}

func (d *sshDialer) attempt(ctx context.Context, config *ssh.ClientConfig, use func(*ssh.Client) error) error {
	socket, err := (&net.Dialer{}).DialContext(ctx, "tcp", d.addr)
	if err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { _ = socket.Close() })
	conn, channels, requests, err := ssh.NewClientConn(socket, d.addr, config)
	if err == nil {
		err = use(ssh.NewClient(conn, channels, requests))
	}
	if !stop() {
		return ctx.Err()
	}
	if err != nil {
		_ = socket.Close()
	}
	return err
}

// config returns the settings for one login. They are valid until ctx ends.
//
// Podman's own settings are not used. They prompt on the terminal, never close their connection to the agent, and read known_hosts only
// once, so that they would accept any key of a host that was new at that time.
func (d *sshDialer) config(ctx context.Context) (*ssh.ClientConfig, error) {
	keys, err := signers(ctx, os.Getenv("CONTAINER_SSHKEY"))
	if err != nil {
		return nil, err
	}
	return &ssh.ClientConfig{User: d.url.User.Username(), Auth: []ssh.AuthMethod{ssh.PublicKeys(keys...)}, HostKeyCallback: checkHostKey}, nil
}

// checkHostKey rejects a key that differs from the one in ~/.ssh/known_hosts. It adds an unknown host to that file, as Podman does.
func checkHostKey(host string, remote net.Addr, key ssh.PublicKey) error {
	path := filepath.Join(homedir.Get(), ".ssh", "known_hosts")
	check, err := knownhosts.New(path)
	if err == nil {
		err = check(host, remote, key)
	}
	mismatch, ok := errors.AsType[*knownhosts.KeyError](err)
	unknown := errors.Is(err, os.ErrNotExist) || ok && len(mismatch.Want) == 0
	if !unknown {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(file, "\n%s\n", knownhosts.Line([]string{host}, key)) // the last line may lack its end
	return errors.Join(err, file.Close())
}

// signers returns the key in keyFile or, without a file, the agent's keys. These work until ctx ends.
func signers(ctx context.Context, keyFile string) ([]ssh.Signer, error) {
	if keyFile != "" {
		pem, err := textfile.PEM(keyFile)
		if err != nil {
			return nil, fmt.Errorf("CONTAINER_SSHKEY: %w", err)
		}
		key, err := ssh.ParsePrivateKey(pem)
		if err != nil {
			return nil, fmt.Errorf("CONTAINER_SSHKEY: %s: %w; name a key without a passphrase, or use ssh-agent", keyFile, err)
		}
		return []ssh.Signer{key}, nil
	}
	path := os.Getenv("SSH_AUTH_SOCK")
	if path == "" {
		return nil, errors.New("no key to log in with: set CONTAINER_SSHKEY to the file of a private key, or use ssh-agent")
	}
	conn, err := (&net.Dialer{}).DialContext(ctx, "unix", path)
	if err != nil {
		return nil, fmt.Errorf("ssh-agent: %w", err)
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	return agent.NewClient(conn).Signers()
}
