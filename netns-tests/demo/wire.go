package main

import (
	"bytes"
	"errors"
	"fmt"
	"net"

	"weave.example/weave/netns-tests/lab"
)

// checkWire captures a host's link while traffic runs, and returns the number of packets. It fails if one of them contains secret.
//
// A control packet with the secret in clear text follows the traffic. It proves that the capture finds the secret, and has read all
// earlier packets.
func checkWire(h *lab.Host, secret string, traffic func() error) (packets int, err error) {
	under := h.Lab().Under
	// Capture at the bridge's end: on its own end, a host with IPsec also sees the packets that it has decrypted.
	sniffer, err := under.Sniff(fmt.Sprint("h", h.Index), secret)
	if err != nil {
		return 0, err
	}
	if err := traffic(); err != nil {
		sniffer.Stop()
		return 0, err
	}
	control := []byte("control: " + secret)
	if err := under.Do(func() error { return discard(h.IP, control) }); err != nil {
		sniffer.Stop()
		return 0, fmt.Errorf("send the control packet: %w", err)
	}
	err = lab.Eventually(limit, func() error {
		if sniffer.Seen().Marked == 0 {
			return errors.New("the capture lacks the control packet")
		}
		return nil
	})
	seen := sniffer.Stop()
	switch {
	case err != nil:
		return 0, err
	case !bytes.Contains(seen.Sample, control):
		return 0, fmt.Errorf("a packet contains %q in clear text", secret)
	case seen.Lost > 0:
		return 0, fmt.Errorf("the capture lost %d packets", seen.Lost)
	}
	return seen.Frames - seen.Marked, nil
}

// discard sends a datagram to the discard port of ip.
func discard(ip string, payload []byte) error {
	conn, err := net.Dial("udp", net.JoinHostPort(ip, "9"))
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = conn.Write(payload)
	return err
}
