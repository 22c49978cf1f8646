package guest

import (
	"bytes"
	"errors"
	"net"
	"os"
	"strconv"
	"testing"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/encryption"
)

// xfrmStats are the counters of IPsec that are not zero.
func (e *end) xfrmStats() map[string]int {
	e.t.Helper()
	out := map[string]int{}
	must(e.t, e.Do(func() error {
		text, err := os.ReadFile("/proc/thread-self/net/xfrm_stat")
		for line := range bytes.Lines(text) {
			f := bytes.Fields(line)
			n, bad := strconv.Atoi(string(f[1]))
			if err = errors.Join(err, bad); n != 0 {
				out[string(f[0])] = n
			}
		}
		return err
	}))
	return out
}

func (e *end) xfrmStat(name string) int {
	e.t.Helper()
	return e.xfrmStats()[name]
}

// The next daemon, or a reset, removes what a crashed daemon has left. The states and policies of other programs and daemons stay.
func TestStale(t *testing.T) {
	eachFamily(t, func(t *testing.T, p *pair) {
		e := p.a
		must(t, e.foreign())
		e.has(1, 1)
		another := openHost(t, e.Host, "weave2")
		a, _ := handshake(t)
		s := encryption.IPsec{Local: e.local, Peer: e.peer, In: []encryption.ESPKey{a.In}, Out: &a.Out}
		_, err := another.IPsec(vxlanPort+1, []encryption.IPsec{s})
		must(t, err)
		e.has(3, 4)
		died := openHost(t, e.Host, "weave")
		a, _ = handshake(t)
		s.In, s.Out = []encryption.ESPKey{a.In}, &a.Out
		_, err = died.IPsec(vxlanPort, []encryption.IPsec{s})
		must(t, err)
		e.has(5, 7)
		e.shield() // still wanted, with keys to come
		e.has(3, 7)
		_, err = died.IPsec(vxlanPort+2, []encryption.IPsec{s}) // on another port now
		must(t, err)
		e.has(5, 7)
		e.unshield()
		e.has(3, 4)
		_, err = died.IPsec(vxlanPort, []encryption.IPsec{s})
		must(t, err)
		must(t, e.kernel.Reset())
		e.has(3, 4)
		must(t, another.Reset())
		e.has(1, 1)
	})
}

// foreign adds a state and a policy that belong to no daemon.
func (e *end) foreign() error {
	return e.Do(func() error {
		h, err := vnl.NewHandle(unix.NETLINK_XFRM)
		if err != nil {
			return err
		}
		defer h.Close()
		err = h.XfrmStateAdd(&vnl.XfrmState{
			Src: e.local.AsSlice(), Dst: e.peer.AsSlice(), Spi: 0x1234, Reqid: 7, Proto: vnl.XFRM_PROTO_ESP, Mode: vnl.XFRM_MODE_TRANSPORT,
			Aead: &vnl.XfrmStateAlgo{Name: "rfc4106(gcm(aes))", Key: bytes.Repeat([]byte{1}, 36), ICVLen: 128},
		})
		if err != nil {
			return err
		}
		_, all, err := net.ParseCIDR(map[bool]string{true: "0.0.0.0/0", false: "::/0"}[e.local.Is4()])
		if err != nil {
			return err
		}
		return h.XfrmPolicyAdd(&vnl.XfrmPolicy{
			Src: all, Dst: all, Dir: vnl.XFRM_DIR_OUT, Proto: unix.IPPROTO_UDP, DstPort: 9999, Priority: 5,
			Tmpls: []vnl.XfrmPolicyTmpl{{Src: all.IP, Dst: all.IP, Proto: vnl.XFRM_PROTO_ESP, Mode: vnl.XFRM_MODE_TRANSPORT, Reqid: 7}},
		})
	})
}
