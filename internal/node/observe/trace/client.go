package trace

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"time"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip/header"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/cluster/calls"
	"weave.example/weave/internal/node/observe/trace/diagnosis"
)

const (
	// A client's probe uses a port below those that devices choose, so that it meets none of their connections.
	firstClientPort, clientPorts = 1024, 30000
	// linger is how long a client's probe connection stays, so that the destination's host can see whether it is accepted.
	linger     = 2 * queueTimeout
	maxAnswers = 32 // frames that wait for a clientEnd
)

// A StandIn exchanges packets with the networks in the place of a WireGuard client.
type StandIn interface {
	// Send treats an IP packet as if it had come through the client's tunnel.
	Send(ip []byte) error
	// MTU returns the size of the largest packet for Send.
	MTU() int
	// Responds reports whether the client shows a sign of life before ctx ends.
	Responds(ctx context.Context) bool
	Close()
}

// clientEnd is the source of a trace from a client or its site.
type clientEnd struct {
	openRequest
	standIn StandIn
	answers chan []byte // the first bytes of frames
	size    int         // of the connection's largest IP packet
	reset   []byte      // ends the probe's TCP connection; nil if there is none
}

// openClient serves the operation of that name.
func (t *Tracer) openClient(ctx context.Context, r openRequest) (reply openReply, err error) {
	if err := r.check(); err != nil {
		return reply, err
	}
	if r.Device.BitLen() != r.Other.BitLen() {
		return reply, fmt.Errorf("cannot trace between %s and %s", r.Device, r.Other)
	}
	if err := awaitTurn(ctx, t.opens); err != nil {
		return reply, err
	}
	t.host.Log.Info("tracing", "for", calls.Caller(ctx), "client", r.Device, "other", r.Other, "service", r.Service)
	r.Mark = uint16(firstClientPort + rand.N(clientPorts))
	e := &clientEnd{openRequest: r, answers: make(chan []byte, maxAnswers)}
	if e.standIn, err = t.host.StandIn(r.Device, e.take); err != nil {
		return reply, err
	}
	e.size = e.standIn.MTU()
	waiting, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	reply.Gateway = &diagnosis.Gateway{Silent: !e.standIn.Responds(waiting)}
	if v, err := t.host.TestPolicy(ctx, api.Flow{From: r.Own.String(), To: r.Other.String(), Service: r.Service.String()}); err == nil {
		reply.Gateway.Policy = &v
	}
	reply.Token, reply.Mark = t.keep(calls.Caller(ctx), e), e.Mark
	return reply, nil
}

// probe returns the probe as the network sees it.
func (e *clientEnd) probe() flow { return flow{e.Own, e.Other, e.Service, e.Mark} }

// echoes returns the echoes with an identifier as the network sees them.
func (e *clientEnd) echoes(id uint16) flow {
	return flow{e.Own, e.Other, diagnosis.Service{Protocol: diagnosis.ICMP}, id}
}

// inTunnel returns a flow as it is before the gateway translates its source.
func (e *clientEnd) inTunnel(f flow) flow {
	f.from = e.Device
	return f
}

// take queues a frame if it answers one of the end's packets, and reports whether it does.
func (e *clientEnd) take(frame []byte) bool {
	if e.probe().classify(frame) < answer && e.echoes(sizeMark(e.Mark)).classify(frame) < answer {
		return false
	}
	select {
	case e.answers <- bytes.Clone(frame[:min(len(frame), snapLen)]):
	default:
	}
	return true
}

// await returns the IP payload of the next answer in a flow. Its errors are those of a socket.
func (e *clientEnd) await(f flow, timeout <-chan time.Time) ([]byte, error) {
	for {
		select {
		case <-timeout:
			return nil, os.ErrDeadlineExceeded
		case frame := <-e.answers:
			switch f.classify(frame) {
			case answer:
				return parseFrame(frame).payload, nil
			case rejection:
				return nil, unix.ECONNREFUSED
			}
		}
	}
}

func (e *clientEnd) close() {
	if e.reset != nil {
		_ = e.standIn.Send(e.reset) // the destination has a timeout too
	}
	e.standIn.Close()
}

// finish implements finisher.
func (e *clientEnd) finish(ctx context.Context, t *Tracer) (reply finishReply, err error) {
	defer time.AfterFunc(linger, e.close)
	began := time.Now()
	switch e.Service.Protocol {
	case diagnosis.TCP:
		err = e.handshake()
	case diagnosis.UDP:
		_, err = e.exchange(e.inTunnel(e.probe()).udpPacket(), udpTimeout)
	default:
		err = ping(e, e.Mark, probeTimeout)
	}
	refused := errors.Is(err, unix.ECONNREFUSED)
	if err != nil && !refused && !errors.Is(err, os.ErrDeadlineExceeded) {
		return reply, err
	}
	reply = finishReply{probeResult(began, err), &diagnosis.Seen{Request: true, Answer: err == nil || refused, Rejection: refused}}
	if t.mayMeasure(ctx, e.openRequest, reply) {
		measureSize(e, e.Mark, reply.Probe)
	}
	return reply, ctx.Err()
}

// exchange sends a packet of the probe, and returns the IP payload of its answer.
func (e *clientEnd) exchange(ip []byte, limit time.Duration) ([]byte, error) {
	if err := e.standIn.Send(ip); err != nil {
		return nil, err
	}
	return e.await(e.probe(), time.After(limit))
}

// handshake opens a TCP connection and closes its own half. It sends no data.
func (e *clientEnd) handshake() error {
	f, seq := e.inTunnel(e.probe()), rand.Uint32()
	for range probeTimeout / echoInterval {
		payload, err := e.exchange(f.tcpPacket(header.TCPFlagSyn, seq, 0), echoInterval)
		if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			return err
		}
		h := header.TCP(payload)
		if len(h) < header.TCPMinimumSize || !h.Flags().Contains(header.TCPFlagSyn|header.TCPFlagAck) || h.AckNumber() != seq+1 {
			continue
		}
		options := header.ParseSynOptions(h[header.TCPMinimumSize:], true)
		e.size, e.reset = min(e.size, f.headerLen()+header.TCPMinimumSize+int(options.MSS)), f.tcpPacket(header.TCPFlagRst, seq+2, 0)
		ack := h.SequenceNumber() + 1
		return errors.Join(e.standIn.Send(f.tcpPacket(header.TCPFlagAck, seq+1, ack)), e.standIn.Send(f.tcpPacket(header.TCPFlagFin|header.TCPFlagAck, seq+1, ack)))
	}
	return os.ErrDeadlineExceeded
}

func (e *clientEnd) sendEcho(id uint16, size int) error {
	f := e.inTunnel(e.echoes(id))
	return e.standIn.Send(f.ipPacket(uint8(icmpOf(e.Other)), f.echoMessage(size)))
}

func (e *clientEnd) awaitEcho(id uint16, size int) (largest int, err error) {
	for timeout := time.After(echoInterval); largest < size; {
		m, err := e.await(e.echoes(id), timeout)
		if err != nil {
			return largest, err
		}
		largest = max(largest, int(big.Uint16(m[6:])))
	}
	return largest, nil
}

func (e *clientEnd) fullSize() int { return e.size }
