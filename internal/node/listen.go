package node

import (
	"errors"
	"fmt"
	"syscall"

	"weave.example/weave/internal/node/datapath"
	"weave.example/weave/internal/node/mesh"
	"weave.example/weave/internal/node/queue"
	"weave.example/weave/peer/control"
	"weave.example/weave/peer/link"
)

// socketBuffer is the buffer size requested for each UDP socket, in bytes. It holds two super-frames for each of a few dozen peers.
const socketBuffer = 8 << 20

// explainListen adds the remedy to the error of a peer port.
func explainListen(err error) error {
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		return fmt.Errorf("%w; --host must be an address of this host", err)
	}
	return fmt.Errorf("%w; is another weave running? --port chooses another port", err)
}

// listenUDP opens the UDP sockets: one per receiving worker and address family.
func (n *node) listenUDP() error {
	n.dp.Sockets = make([]datapath.SocketPair, n.cfg.Queues)
	for i, network := range []string{"udp4", "udp6"} {
		bind, want := n.cfg.BindAddr(i == 1)
		if !want {
			continue
		}
		group, err := link.ListenGroup(link.Config{
			Network: network, Bind: bind, RecvBuffer: socketBuffer, SendBuffer: socketBuffer, Log: n.log.With("part", "link"),
		}, n.cfg.Queues)
		if errors.Is(err, link.ErrFamily) {
			n.log.Info("address family is not there", "network", network)
			continue
		}
		if err != nil {
			return explainListen(err)
		}
		for j, s := range group {
			n.dp.Sockets[j][i] = s
		}
	}
	if first := n.dp.Sockets[0]; first[0] == nil && first[1] == nil {
		return errors.New("the host has neither IPv4 nor IPv6")
	}
	return nil
}

// listenTCP opens the control listeners.
func (n *node) listenTCP() error {
	var err error
	n.transport, err = control.New(control.Config{
		Private: n.memory.Identity.X25519Private(), PSKs: mesh.PSKsOf(n.memory.Secrets),
		Port: uint16(n.cfg.Port), Source: n.cfg.Host, Log: n.log.With("part", "control"),
		Data: n.receiveStream, Grant: func(psk, static [32]byte) []byte { return n.secrets.Grant(psk, static) },
	})
	if err != nil {
		return err
	}
	n.dp.Stream = n.sendStream
	for i := range len(datapath.SocketPair{}) {
		bind, want := n.cfg.BindAddr(i == 1)
		if !want {
			continue
		}
		if _, err := n.transport.Listen(bind); err != nil && !errors.Is(err, control.ErrFamily) {
			return explainListen(err)
		}
	}
	return nil
}

// receiveStream queues a data message that arrived on a control connection. It never blocks: if the queue is full, the message is dropped
// like a datagram.
func (n *node) receiveStream(d control.Data) {
	if !queue.Offer(n.dp.Streams, datapath.Streamed{From: datapath.StreamOrigin(d.Conn.ID()), Bytes: d.Message}) {
		n.dp.Counters.Add(datapath.DropStream, 1)
	}
}

// sendStream sends a data message on a control connection.
func (n *node) sendStream(conn uint64, msg []byte) {
	if !n.transport.SendData(conn, msg) {
		n.dp.Counters.Add(datapath.DropStream, 1)
	}
}

// addresses returns the source of the addresses at which peers can reach this host.
func (n *node) addresses() mesh.HostAddresses { return mesh.HostAddresses{Cfg: n.cfg, Log: n.log} }
